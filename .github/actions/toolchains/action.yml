name: Install toolchains
description: Installs micromamba for deploy/toolchain.sh, and the third-party clients' toolchains.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get update
        apt-get install -y --no-install-recommends bzip2 ca-certificates curl
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-go@v7
      with:
        go-version-file: tests/clients/go/go.mod
        cache-dependency-path: tests/clients/go/go.sum
    - uses: dtolnay/rust-toolchain@stable
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
    - shell: bash
      run: |
        releases=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven
        curl -fsSL "$releases/3.10.3/apache-maven-3.10.3-bin.tar.gz" | tar -xzC /opt
        echo /opt/apache-maven-3.10.3/bin >> "$GITHUB_PATH"
