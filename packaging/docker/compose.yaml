# SPDX-License-Identifier: Apache-2.0
# A cluster of three nodes on one machine, without passwords or TLS.  See packaging/README.md.
name: kiln

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/docker/Dockerfile
  restart: unless-stopped
  stop_grace_period: 1m

services:
  kiln1:
    <<: *node
    command: form_cluster.sh first /var/lib/kilnd/kiln1 --listen kiln1:7379
    ports: ["127.0.0.1:7379:7379"]
    volumes: ["kiln1:/var/lib/kilnd", "formed:/var/lib/kiln-formed"]
  kiln2:
    <<: *node
    command: kilnd --dir /var/lib/kilnd/kiln2 --listen kiln2:7379
    ports: ["127.0.0.1:7380:7379"]
    volumes: ["kiln2:/var/lib/kilnd"]
  kiln3:
    <<: *node
    command: kilnd --dir /var/lib/kilnd/kiln3 --listen kiln3:7379
    ports: ["127.0.0.1:7381:7379"]
    volumes: ["kiln3:/var/lib/kilnd"]
  join:
    <<: *node
    command: form_cluster.sh join kiln1:7379 kiln2:7379 kiln3:7379
    restart: "no"
    depends_on: [kiln1, kiln2, kiln3]
    volumes: ["formed:/var/lib/kiln-formed"]

volumes:
  kiln1:
  kiln2:
  kiln3:
  formed:
