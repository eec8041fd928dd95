# Runs three nodes and a balancer on one machine, without TLS or authentication.
#
#   deploy/docker/build.sh
#   docker compose -f deploy/docker/compose.yaml up -d
#   docker compose -f deploy/docker/compose.yaml exec balancer synodctl put greeting hello
#   docker compose -f deploy/docker/compose.yaml down       add --volumes to delete the data
#
# Clients connect to 127.0.0.1:2379, and the console is at http://127.0.0.1:2381/.
name: synod

x-synod: &synod
  image: ${SYNOD_IMAGE:-synod:2.1.0}
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]

x-node-settings: &node-settings
  SYNOD_NODE_DATA_DIR: /var/lib/synod/data
  SYNOD_NODE_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  SYNOD_NODE_LISTEN_PEER_URLS: http://0.0.0.0:2380
  SYNOD_NODE_INITIAL_CLUSTER: n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380

services:
  n1:
    <<: *synod
    command:
      - synod-node
      - --name=n1
      - --advertise-client-urls=http://n1:2379
      - --initial-advertise-peer-urls=http://n1:2380
    environment: *node-settings
    volumes: ["n1:/var/lib/synod"]

  n2:
    <<: *synod
    command:
      - synod-node
      - --name=n2
      - --advertise-client-urls=http://n2:2379
      - --initial-advertise-peer-urls=http://n2:2380
    environment: *node-settings
    volumes: ["n2:/var/lib/synod"]

  n3:
    <<: *synod
    command:
      - synod-node
      - --name=n3
      - --advertise-client-urls=http://n3:2379
      - --initial-advertise-peer-urls=http://n3:2380
    environment: *node-settings
    volumes: ["n3:/var/lib/synod"]

  balancer:
    <<: *synod
    # Builds the shared image if it is missing. Unlike build.sh, this does not record the commit.
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command:
      - synod-balancer
      - --listen=0.0.0.0:2379
      - --admin-listen=0.0.0.0:2381
      - --backends=n1:2379,n2:2379,n3:2379
      - --policy=${SYNOD_POLICY:-performance}
    ports: ["127.0.0.1:2379:2379", "127.0.0.1:2381:2381"]

volumes:
  n1:
  n2:
  n3:
