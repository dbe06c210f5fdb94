# kdr as an image, for CronJobs and for machines without Node. In a built clone, or in the folder of an installed kdr:
#   docker build -f deploy/image/Dockerfile -t kdr .
ARG BASE=node:26-bookworm-slim

# Only the packages with binaries are installed here, in their locked versions; dist has all others.
FROM ${BASE} AS packages
WORKDIR /opt/kdr
COPY package.json ./
COPY dist/locked-packages.json package-lock.json
RUN npm ci --omit=dev --ignore-scripts --no-audit --no-fund && rm package-lock.json

FROM ${BASE}
COPY --from=packages /opt/kdr /opt/kdr
COPY bin /opt/kdr/bin
COPY dist /opt/kdr/dist
COPY deploy /opt/kdr/deploy
# kdr finds its configuration in /etc/kdr/config.yaml, and keeps its journals in /state: mount a volume there.
ENV XDG_CONFIG_HOME=/etc XDG_STATE_HOME=/state XDG_CACHE_HOME=/tmp HOME=/tmp
RUN mkdir -p /state && chown 10001:10001 /state
USER 10001:10001
WORKDIR /tmp
VOLUME /state
ENTRYPOINT ["node", "/opt/kdr/bin/kdr.js"]
