# The images of the operator and the chat node, for those who build with Docker:
#   docker build --target operator --tag REGISTRY/operator:0.5.0 .
#   docker build --target chat-node --tag REGISTRY/chat-node:0.5.0 .
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
RUN target="$(uname -m)-unknown-linux-gnu" \
 && RUSTFLAGS="-C target-feature=+crt-static" \
    cargo build --locked --release --target "$target" \
      --package operator --bin operator --package chatctl --bin chatctl --package chat-node --bin chat-node \
 && mkdir /programs \
 && cp "target/$target/release/operator" "target/$target/release/chatctl" "target/$target/release/chat-node" /programs/

FROM scratch AS operator
COPY --from=build /programs/operator /programs/chatctl /
USER 65532:65532
ENTRYPOINT ["/operator"]

FROM scratch AS chat-node
COPY --from=build /programs/chat-node /chat-node
USER 65532:65532
ENTRYPOINT ["/chat-node"]
