# The documentation site, which build.sh builds. hooks.py adds the pages under repository/.
site_name: Synod
docs_dir: ../../docs
site_dir: ../../build/site/html
hooks: [hooks.py]

strict: true
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

theme:
  name: material
  font: false # The site makes no requests to other servers.
  custom_dir: theme
  features: [navigation.footer, navigation.tabs, toc.integrate]
extra_css: [site.css]
extra_javascript: [search.js]

plugins:
  - search:
      separator: '[\s,;=/()\[\]"]+|--' # Keeps the name of a flag together.

markdown_extensions:
  - pymdownx.superfences
  - sane_lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # As on GitHub.

nav:
  - Using Synod:
      - Overview: README.md
      - Quick start: repository/README.md
      - introduction/tour.md
      - introduction/concepts.md
      - introduction/clients.md
      - guarantees.md
      - introduction/compatibility.md
      - introduction/benchmarks.md
      - Examples:
          - Overview: repository/examples/README.md
          - Python: repository/examples/python/README.md
          - Go: repository/examples/go/README.md
          - C++: repository/examples/cpp/README.md
          - grpcurl: repository/examples/grpcurl/README.md
          - Your own gRPC service: repository/examples/generic/README.md
          - The shop: repository/examples/shop/README.md
          - The chat: repository/examples/chat/README.md
  - Balancer:
      - balancer/policies.md
      - balancer/load-balancing.md
      - balancer/generic-mode.md
      - balancer/pools.md
      - balancer/shared-settings.md
      - balancer/stateful.md
      - balancer/access.md
      - balancer/console.md
  - Operating:
      - Overview: operating/README.md
      - operating/install.md
      - operating/machines.md
      - operating/kubernetes.md
      - operating/tls.md
      - Threat model and checklist: repository/SECURITY.md
      - operating/membership.md
      - operating/upgrade.md
      - operating/backup.md
      - operating/undo.md
      - operating/recovery.md
      - operating/monitoring.md
      - repository/deploy/monitoring/README.md
      - operating/tracing.md
      - operating/troubleshooting.md
      - operating/runbooks.md
      - operating/migrate.md
      - operating/kubeadm.md
      - operating/sharding.md
  - Reference:
      - reference/synodctl.md
      - reference/etcd-flags.md
      - reference/limits.md
      - reference/metrics.md
      - Helm chart: repository/deploy/helm/synod/README.md
      - repository/CHANGELOG.md
  - Internals:
      - internals/architecture.md
      - internals/protocol.md
      - internals/balancer-protocol.md
      - internals/sharding-protocol.md
      - internals/storage.md
      - internals/archive-format.md
      - internals/testing.md
      - repository/tests/models/README.md
      - Contributing: repository/CONTRIBUTING.md
