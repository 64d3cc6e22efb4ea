# Three nodes on one machine. In this directory:
#
#   printf 'NETDB_PASSWORD=%s\nNETDB_CLUSTER_KEY=%s\n' "$(openssl rand -hex 32)" "$(openssl rand -hex 32)" >.env
#   docker compose up --wait
#   docker compose exec n1 netdb members
#
# Clients of this machine connect to 127.0.0.1, ports 7379, 7380 and 7381.
name: netdb

x-node: &node
  image: netdb
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  environment:
    NETDB_PASSWORD: ${NETDB_PASSWORD:?choose a password for clients}
    NETDB_CLUSTER_KEY: ${NETDB_CLUSTER_KEY:?choose a key for the nodes, of 16 bytes or more}
    NETDB_LISTEN: 0.0.0.0:7979
    NETDB_SEED: n1:7979,n2:7979,n3:7979
    NETDB_BOOTSTRAP_EXPECT: "3"
  restart: unless-stopped
  stop_grace_period: 30s
  ulimits:
    nofile: 65536

services:
  n1:
    <<: *node
    hostname: n1
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:7579:7579"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    ports: ["127.0.0.1:7380:7379", "127.0.0.1:7580:7579"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    ports: ["127.0.0.1:7381:7379", "127.0.0.1:7581:7579"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
