name: Install toolchains
description: Installs the toolchains of the third-party clients, because a skipped test fails in CI.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get update
        apt-get install -y --no-install-recommends \
          bzip2 ca-certificates curl default-jdk-headless maven npm python3-pip
    - uses: actions/setup-go@v5
      with:
        go-version-file: tests/clients/go/go.mod
        cache-dependency-path: tests/clients/go/go.sum
    - uses: dtolnay/rust-toolchain@stable
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
