# Six nodes in three zones on one machine:
#
#   docker compose up --build
#
# S3 is on http://127.0.0.1:9000 (node a1), 9010 (a2), 9020 (b1), 9030 (b2), 9040 (c1) and 9050 (c2). Clients can use
# any node. Unless you set the two variables, the store uses the root credentials below. That is safe only on
# loopback.
#
#   docker compose exec a1 /cairn status
#   docker compose stop b1 b2                       # lose zone b
#   docker compose start b1 b2
#   docker network disconnect cairn_backbone "$(docker compose ps -q a1)"    # cut off a1 (and the same for a2: zone a)
#   docker network connect --alias a1 cairn_backbone "$(docker compose ps -q a1)"
#
# The nodes of a zone share a network. Only the backbone connects the zones.
# The nodes create the cluster when all six say that they have none, so a node that loses its volume creates no second
# one. On later starts, no node waits for all the others.

x-cluster: &cluster
  CAIRN_ROOT_ACCESS_KEY: ${CAIRN_ROOT_ACCESS_KEY:-cairn-on-loopback}
  CAIRN_ROOT_SECRET_KEY: ${CAIRN_ROOT_SECRET_KEY:-change-me-elsewhere}
  CAIRN_PEERS: a1:9001,a2:9001,b1:9001,b2:9001,c1:9001,c2:9001

x-node: &node
  image: cairn
  restart: unless-stopped
  stop_grace_period: 30s

x-joining: &joining
  <<: *node
  pull_policy: never # a1 builds the image
  depends_on: [a1]

services:
  a1:
    <<: *node
    build: {context: ., target: cairn}
    environment:
      <<: *cluster
      CAIRN_NODE: a1
      CAIRN_ZONE: a
      CAIRN_CLUSTER_ADVERTISE: a1:9002
    networks: [zone-a, backbone]
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["a1:/data"]

  a2:
    <<: *joining
    environment:
      <<: *cluster
      CAIRN_NODE: a2
      CAIRN_ZONE: a
      CAIRN_CLUSTER_ADVERTISE: a2:9002
    networks: [zone-a, backbone]
    ports: ["127.0.0.1:9010:9000"]
    volumes: ["a2:/data"]

  b1:
    <<: *joining
    environment:
      <<: *cluster
      CAIRN_NODE: b1
      CAIRN_ZONE: b
      CAIRN_CLUSTER_ADVERTISE: b1:9002
    networks: [zone-b, backbone]
    ports: ["127.0.0.1:9020:9000"]
    volumes: ["b1:/data"]

  b2:
    <<: *joining
    environment:
      <<: *cluster
      CAIRN_NODE: b2
      CAIRN_ZONE: b
      CAIRN_CLUSTER_ADVERTISE: b2:9002
    networks: [zone-b, backbone]
    ports: ["127.0.0.1:9030:9000"]
    volumes: ["b2:/data"]

  c1:
    <<: *joining
    environment:
      <<: *cluster
      CAIRN_NODE: c1
      CAIRN_ZONE: c
      CAIRN_CLUSTER_ADVERTISE: c1:9002
    networks: [zone-c, backbone]
    ports: ["127.0.0.1:9040:9000"]
    volumes: ["c1:/data"]

  c2:
    <<: *joining
    environment:
      <<: *cluster
      CAIRN_NODE: c2
      CAIRN_ZONE: c
      CAIRN_CLUSTER_ADVERTISE: c2:9002
    networks: [zone-c, backbone]
    ports: ["127.0.0.1:9050:9000"]
    volumes: ["c2:/data"]

networks:
  zone-a:
  zone-b:
  zone-c:
  backbone:
    name: ${CAIRN_BACKBONE:-cairn_backbone}

volumes:
  a1:
  a2:
  b1:
  b2:
  c1:
  c2:
