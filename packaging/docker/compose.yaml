# SPDX-License-Identifier: Apache-2.0
# A cluster of three nodes on one machine, with TLS and a random password.  See packaging/README.md.
# Without --cache, each node would take up to a quarter of the machine's memory.
name: kiln

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/docker/Dockerfile
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    certs: {condition: service_completed_successfully}
  environment: # for the kiln command
    KILN_TLS_CA: /var/lib/kiln-tls/ca.pem
    KILN_PASSWORD_FILE: /var/lib/kiln-tls/password

services:
  certs:
    <<: *node
    command: >-
      form_cluster.sh certs
      kiln1,localhost,127.0.0.1 kiln2,localhost,127.0.0.1 kiln3,localhost,127.0.0.1
    restart: "no"
    depends_on: []
    volumes: ["ca:/var/lib/kiln-ca", "tls:/var/lib/kiln-tls"]
  kiln1:
    <<: *node
    command: >-
      form_cluster.sh first /var/lib/kilnd/kiln1 --listen kiln1:7379 --cache 256m
      --tls-ca /var/lib/kiln-tls/ca.pem --password-file /var/lib/kiln-tls/password
      --tls-cert /var/lib/kiln-tls/node-kiln1.pem --tls-key /var/lib/kiln-tls/node-kiln1.key
    ports: ["127.0.0.1:7379:7379"]
    volumes: ["kiln1:/var/lib/kilnd", "tls:/var/lib/kiln-tls:ro", "formed:/var/lib/kiln-formed"]
  kiln2:
    <<: *node
    command: >-
      kilnd --dir /var/lib/kilnd/kiln2 --listen kiln2:7379 --cache 256m
      --tls-ca /var/lib/kiln-tls/ca.pem --password-file /var/lib/kiln-tls/password
      --tls-cert /var/lib/kiln-tls/node-kiln2.pem --tls-key /var/lib/kiln-tls/node-kiln2.key
    ports: ["127.0.0.1:7380:7379"]
    volumes: ["kiln2:/var/lib/kilnd", "tls:/var/lib/kiln-tls:ro"]
  kiln3:
    <<: *node
    command: >-
      kilnd --dir /var/lib/kilnd/kiln3 --listen kiln3:7379 --cache 256m
      --tls-ca /var/lib/kiln-tls/ca.pem --password-file /var/lib/kiln-tls/password
      --tls-cert /var/lib/kiln-tls/node-kiln3.pem --tls-key /var/lib/kiln-tls/node-kiln3.key
    ports: ["127.0.0.1:7381:7379"]
    volumes: ["kiln3:/var/lib/kilnd", "tls:/var/lib/kiln-tls:ro"]
  join:
    <<: *node
    command: >-
      form_cluster.sh join kiln1:7379 kiln2:7379 kiln3:7379
    restart: "no"
    depends_on: [kiln1, kiln2, kiln3]
    volumes: ["tls:/var/lib/kiln-tls:ro", "formed:/var/lib/kiln-formed"]

volumes:
  ca:
  tls:
  kiln1:
  kiln2:
  kiln3:
  formed:
