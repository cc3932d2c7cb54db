# An image with the program and its licences (docs/operate/deploy.md). Build it in the top directory
# of the repository:
#   docker build -f deploy/docker/Dockerfile -t quorate .
FROM rust:1.95-bookworm AS build
# Makes cargo use the Rust of this image. Otherwise it would install the newest stable Rust, as
# rust-toolchain.toml demands.
ENV RUSTUP_TOOLCHAIN=$RUST_VERSION
WORKDIR /src
COPY . .
RUN archive=$(deploy/release.sh --no-python) && mkdir /release /empty && tar -xzf "$archive" -C /release --strip-components=1

# The program with a shell, for the scripts in deploy/compose.
FROM debian:bookworm-slim AS shell
COPY --from=build /release/bin/quorate /usr/local/bin/quorate

FROM gcr.io/distroless/cc-debian12:nonroot AS program
COPY --from=build /release/bin/quorate /usr/local/bin/quorate
COPY --from=build /release/LICENSE-APACHE /release/LICENSE-MIT /usr/share/doc/quorate/
# A new volume takes its owner from this directory.
COPY --from=build --chown=65532:65532 /empty /data
USER 65532:65532
WORKDIR /data
VOLUME /data
EXPOSE 7238/tcp 7238/udp
ENTRYPOINT ["/usr/local/bin/quorate"]
CMD ["node", "run", "--dir", "/data"]
