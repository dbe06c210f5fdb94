# Stand-ins for the vendors' images, with Kafka's own jars: their users, commands, volumes and variables.
ARG BASE
FROM ${BASE} AS shared
USER 0
COPY link-tools /usr/bin/
RUN mkdir -p /etc/kafka/secrets
COPY kcat /opt/kcat
ENTRYPOINT []
USER 1000

# The base of the generated deployments.
FROM shared AS unknown
USER 0
RUN mkdir -p -m 777 /kafka /data /srv/state
USER 1000

FROM shared AS confluent
VOLUME ["/var/lib/kafka/data", "/etc/kafka/secrets"]
CMD ["/etc/confluent/docker/run"]

FROM shared AS apache
USER 0
RUN mkdir -p /etc/kafka/docker && ln -s /usr/bin/run /etc/kafka/docker/run && link-tools /opt/kafka/bin
USER 1000
VOLUME ["/var/lib/kafka/data", "/etc/kafka/secrets", "/mnt/shared/config"]
CMD ["/etc/kafka/docker/run"]

FROM shared AS bitnami
USER 0
COPY bitnami-run /opt/bitnami/scripts/kafka/run.sh
RUN mkdir -p /bitnami/kafka/data /bitnami/kafka/config && chmod -R g+w /bitnami && link-tools /opt/bitnami/kafka/bin
USER 1001
ENV BITNAMI_APP_NAME=kafka PATH=/opt/bitnami/kafka/bin:/usr/bin
CMD ["/opt/bitnami/scripts/kafka/run.sh"]
