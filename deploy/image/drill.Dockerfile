# kdr with Java and Kafka, for the CronJob of `kdr readiness install --drill-backup`. Build kdr's own image first, then:
#   docker build -f deploy/image/drill.Dockerfile --build-arg KDR=kdr -t kdr-drill deploy/image
ARG KDR=kdr
ARG JAVA=eclipse-temurin:25-jre-jammy
ARG KAFKA=apache/kafka:4.4.0

FROM ${JAVA} AS java
FROM ${KAFKA} AS kafka

FROM ${KDR}
COPY --from=java /opt/java/openjdk /opt/java/openjdk
COPY --from=kafka /opt/kafka/libs /opt/kafka/libs
ENV JAVA_HOME=/opt/java/openjdk KAFKA_HOME=/opt/kafka
