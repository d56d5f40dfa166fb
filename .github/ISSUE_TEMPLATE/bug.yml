name: Bug report
description: Holdfast does not behave as documented.
body:
  - type: markdown
    attributes:
      value: Report a vulnerability privately instead, as SECURITY.md describes.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the whole error with its `code`, and any restart, failover or deployment at that time.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How to reproduce it
      description: A short program or command, with the options that you pass.
  - type: textarea
    id: doctor
    attributes:
      label: Output of holdfast doctor
      description: >-
        Run `./node_modules/.bin/holdfast doctor` in your project, as the application's user and with its
        `HOLDFAST_URL`. Remove any host names that you do not want to publish. If it cannot run, say why.
      render: text
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Holdfast, the runtime, the operating system, the server and its driver, and any proxy or managed service.
    validations:
      required: true
