name: Bug report
description: Gossamer does something other than what you expected
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If this may be a vulnerability, do not describe it here. Follow the repository's Security tab instead.

        Remove keys, invites and tokens from all that you paste.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: If a call failed, also say whether it works without the mesh.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we repeat it?
      description: Give the commands, the configuration and the policy, and name the client and the server.
    validations:
      required: true
  - type: textarea
    id: version
    attributes:
      label: Version
      description: The output of `gossamer version`.
      render: text
    validations:
      required: true
  - type: input
    id: platform
    attributes:
      label: Where does it run?
      placeholder: Three nodes on Debian 12 with systemd; or Kubernetes 1.33 with Calico
    validations:
      required: true
  - type: textarea
    id: findings
    attributes:
      label: What does the node report?
      description: >-
        The output of `gossamer check` and `gossamer why` on the caller's node, and that node's log from
        the time of the problem (`journalctl -u gossamer`, or `kubectl logs`).
      render: text
