asyncapi: 3.0.0
info:
  title: Changes of map features
  version: 0.3.0
  description: Topic of geoclaim. Consumers filter its envelopes by area, and fetch only the large features that they need.
defaultContentType: application/json
servers:
  kafka:
    host: localhost:9092
    protocol: kafka
channels:
  features:
    address: features
    messages:
      envelope:
        $ref: '#/components/messages/envelope'
operations:
  publish:
    action: send
    channel:
      $ref: '#/channels/features'
  consume:
    action: receive
    channel:
      $ref: '#/channels/features'
components:
  messages:
    envelope:
      title: One change of one feature
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema:
          $ref: envelope.schema.json
      bindings:
        kafka:
          key:
            type: string
            description: Id of the feature. Choose the partition by the Murmur2 hash of the key.
