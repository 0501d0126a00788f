# A single node for development and CI; see docs/operations/container.md.
services:
  ashlar:
    image: localhost/ashlar:latest
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"]
    environment:
      ASHLAR_ACCESS_KEY: ${ASHLAR_ACCESS_KEY:-ashlar}
      ASHLAR_SECRET_KEY: ${ASHLAR_SECRET_KEY:?choose a secret key}
      ASHLAR_BUCKET: ${ASHLAR_BUCKET:-demo}
      ASHLAR_CONSOLE_PORT: "9001"
    volumes: ["data:/var/lib/ashlar"]
    stop_grace_period: 30s
    # The image has the same check, but Podman ignores those of OCI images.
    healthcheck:
      test: [CMD, /usr/bin/ashlar, container, --health]
      interval: 5s
      start_period: 10m

volumes:
  data:
