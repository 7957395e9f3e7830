# From the root of the tree, on Debian 12: see README.md.
FROM debian:12-slim
# The probes use redis-cli.
RUN apt-get update && apt-get install -y --no-install-recommends redis-tools && rm -rf /var/lib/apt/lists/*
COPY kv-c raftctl /usr/local/bin/
