#!/usr/bin/env bash
# Runs inside a machine, which can pull nothing. Makes an image under each name that the Dockerfile and the Compose
# file would pull, so that both run unchanged. Takes the folder of build.sh, and Debian's Prometheus.
set -euo pipefail
built=$1 prometheus=$2
path=/usr/local/bin:/usr/sbin:/usr/bin
cd "$(mktemp -d -p /var/tmp)"

# name_of TEXT: the one image whose name has TEXT.
name_of() {
  sed -nE 's/^(FROM| +image:) ([^ ]+).*/\2/p' /src/deploy/{docker/Dockerfile,compose/compose.yaml} | grep -F "$1"
}

# derive TEXT BASE: builds that image from BASE, with the instructions on stdin.
derive() {
  { echo "FROM $2" && cat; } | docker build --quiet --tag "$(name_of "$1")" --file - context
}

debian=$(name_of debian:)
docker import --change "ENV PATH=$path" "$built/debian.tar" "$debian"
docker import --change "ENV PATH=$path:/usr/lib/postgresql/17/bin" "$built/postgres.tar" debian-postgres
mkdir context
cp /usr/local/bin/quorate "$prometheus" context

# Only the libraries of C and GCC, and no shell.
derive distroless/cc "$debian AS debian" << EOF
RUN mkdir -p /bare/etc /bare/lib64 /bare/lib/x86_64-linux-gnu && mkdir -m 1777 /bare/tmp \
  && cd /lib/x86_64-linux-gnu && cp libc.so.6 libm.so.6 libgcc_s.so.1 /bare/lib/x86_64-linux-gnu \
  && cp ld-linux-x86-64.so.2 /bare/lib64 && echo nonroot:x:65532:65532::/home/nonroot: > /bare/etc/passwd
FROM scratch
COPY --from=debian /bare /
ENV PATH=$path
USER 65532
EOF

# Its cargo hands over the program under test.
derive rust: "$debian" << 'EOF'
COPY quorate /built/
RUN echo 'mkdir -p target && ln -s /built target/dist' > /usr/bin/cargo && chmod +x /usr/bin/cargo
EOF

derive prom/prometheus: "$debian" << 'EOF'
COPY prometheus /usr/bin/
RUN install -d -o nobody /prometheus
USER nobody
ENTRYPOINT ["prometheus"]
EOF

derive postgres: debian-postgres << 'EOF'
RUN install -d -o postgres -g postgres /var/lib/postgresql/data /var/run/postgresql
STOPSIGNAL SIGINT
EOF

# Debian has no Grafana.
derive grafana: "$debian" << 'EOF'
STOPSIGNAL SIGKILL
CMD ["sleep", "infinity"]
EOF
