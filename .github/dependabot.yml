version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    versioning-strategy: increase
    groups:
      # These development dependencies ship inside dist, so users get a fix only with a release.
      bundled:
        patterns:
          - "@dagrejs/*"
          - "@hono/*"
          - ansi-escapes
          - croner
          - cronstrue
          - cross-spawn
          - fast-string-width
          - fast-wrap-ansi
          - hono
          - picocolors
          - preact
          - wouter-preact
      tools:
        patterns: ["*"]
        update-types: [minor, patch]
    ignore:
      # They stand for the oldest supported versions.
      - dependency-name: ioredis5
      - dependency-name: ioredis50
      - dependency-name: redis5
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]

  - package-ecosystem: npm
    directories: [/bench, /docs/site, /mutation]
    schedule:
      interval: monthly
    groups:
      tools:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
