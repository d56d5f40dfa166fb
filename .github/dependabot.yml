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
      - dependency-name: context-async-hooks2
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]

  - package-ecosystem: npm
    directory: /test/ecosystem
    schedule:
      interval: weekly
    groups:
      ecosystem:
        patterns: ["*"]
    ignore:
      - dependency-name: ai6
        update-types: ["version-update:semver-major"]
      - dependency-name: express4
      - dependency-name: typescript52
      - dependency-name: typescript59
      - dependency-name: typescript60
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]
      # These test Prisma 7. Prisma 8 has its own package.
      - dependency-name: prisma
        update-types: ["version-update:semver-major"]
      - dependency-name: "@prisma/*"
        update-types: ["version-update:semver-major"]

  - package-ecosystem: npm
    # All but older-drivers, whose versions are fixed.
    directories:
      - /test/ecosystem/medusa
      - /test/ecosystem/pm2
      - /test/ecosystem/mongodb
      - /test/ecosystem/nestjs
      - /test/ecosystem/prisma8
      - /test/ecosystem/transactional
      - /test/ecosystem/tracing
      - /test/ecosystem/vercel
    schedule:
      interval: weekly
    groups:
      ecosystem:
        patterns: ["*"]
    ignore:
      - dependency-name: mongodb6
      - dependency-name: mongodb612
      - dependency-name: mongoose8
      - dependency-name: instrumentation-mysql2-071
      # Their newest major versions are in the root.
      - dependency-name: "@nestjs/*"
        update-types: ["version-update:semver-major"]
      - dependency-name: mongodb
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
