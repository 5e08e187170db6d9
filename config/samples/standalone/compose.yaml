# Three members on one machine, for development. docs/guides/containers.md shows the steps.
#
# The members use plain text, so every container in this project's network controls the cluster. The client ports are
# published on loopback only.
name: raftsman

x-member: &member
  image: localhost/raftsman # docker build -t localhost/raftsman .
  restart: unless-stopped
  environment:
    RAFTSMAN_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
    RAFTSMAN_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    RAFTSMAN_LISTEN_PEER_URLS: http://0.0.0.0:2380
    RAFTSMAN_AUTO_COMPACTION_RETENTION: 1h
    RAFTSMAN_INSECURE: "true"
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]
    interval: 5s
    timeout: 10s
    start_period: 30s

services:
  a:
    <<: *member
    command:
      - node
      - --name=a
      - --initial-advertise-peer-urls=http://a:2380
      - --advertise-client-urls=http://a:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-a:/var/lib/raftsman"]

  b:
    <<: *member
    command:
      - node
      - --name=b
      - --initial-advertise-peer-urls=http://b:2380
      - --advertise-client-urls=http://b:2379
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["data-b:/var/lib/raftsman"]

  c:
    <<: *member
    command:
      - node
      - --name=c
      - --initial-advertise-peer-urls=http://c:2380
      - --advertise-client-urls=http://c:2379
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["data-c:/var/lib/raftsman"]

# Compose would take a name of one letter for a drive of Windows.
volumes:
  data-a:
  data-b:
  data-c:
