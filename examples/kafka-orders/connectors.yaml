sources:
  orders:
    kafka:
      brokers: kafka:9092
      topic: orders
    # Each record calls the Customer that has the record's key.
    type: Customer
    action: place
    start: earliest

sinks:
  shipments:
    rabbitmq:
      servers: rabbitmq:5672
      vhost: shop
      username: app
      password: {secret: rabbitmq-password}
      # The default exchange delivers to the queue of this name.
      routing_key: shipments
