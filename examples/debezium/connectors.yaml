sources:
  customers:
    kafka:
      brokers: kafka:9092
      topics: [shop.public.customers]
    type: Customer
    action: change
    # Works with either value of the converter's setting schemas.enable.
    format: connect_json
    # A deletion has no `after`, and a tombstone has only its message key.
    key: [{key_field: id}, {field: after.id}, {field: before.id}]
    deliver_tombstones: true
