# A connector that needs no broker.
sources:
  hook:
    webhook: {bearer_token: {secret: hook}}
    type: Counter
    action: add
    key: {constant: u1}
