# From the root of the tree, after `make kv-c` on Debian 12:  docker build -t libraft-kv:local -f examples/kubernetes/Dockerfile build
FROM debian:12-slim
# The probes use redis-cli.
RUN apt-get update && apt-get install -y --no-install-recommends redis-tools && rm -rf /var/lib/apt/lists/*
COPY kv-c /usr/local/bin/
