name: Bug report
description: netdb fails, loses data, or answers differently from Redis or from the manual.
body:
  - type: markdown
    attributes:
      value: >-
        Do not report a vulnerability here; the Security tab of this repository says how to do that.
        Remove passwords, cluster keys and private data from all that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If Redis answers differently, give its answer and its version.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can it be reproduced?
      description: >-
        The commands, and the client library with its version. Say if a node was restarted, cut off,
        added or removed at the time. `scripts/cluster.sh up` starts a cluster for trying it.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `netdb --version`, and the commit if you built netdb yourself.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: The operating system, how netdb was installed, the number of nodes, and their settings.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: State of the cluster
      description: The output of `netdb status` and `netdb members`.
      render: text
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: The logs of all nodes from the time of the problem.
      render: text
