"""The clients of the outage sweep. They are librdkafka's, so they share no code with kdr.

The only argument is a request in JSON. The answer is printed as JSON: see clients.ts.
"""
import json
import os
import select
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, ElectionType, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

REQUEST = json.loads(sys.argv[1])
TIMEOUT = REQUEST["timeoutSeconds"]
CONNECTION = {**REQUEST["connection"], "log_level": 0, "reconnect.backoff.max.ms": 500}
PARTITIONS = range(3)
# Names that differ by one in their last letter belong to different partitions of an internal topic.
SUFFIXES = "abc"
# Retention and compaction look for work every second.
CLEANUP_SECONDS = 5
acknowledged = []
readable = set()
# Closing a client may wait for a broker that does not answer, so all of them live until the process ends.
clients = []


def open_client(kind, settings):
    clients.append(client := kind({**CONNECTION, **settings}))
    return client


def send(producer, topic, partition, on_delivery=None):
    """A record has no key, about 500 bytes, and the time of an event that happened 5 s ago."""
    producer.produce(topic, f"<{topic}-{partition} {uuid.uuid4().int % 10**15}>", partition=partition,
                     headers={"padding": "x" * 450}, timestamp=int(time.time() * 1000) - 5000, on_delivery=on_delivery)


def write():
    errors = []
    producer = open_client(Producer, {"enable.idempotence": True, "message.timeout.ms": TIMEOUT * 1000})
    note = lambda error, record: errors.append(error) if error else acknowledged.append(record.value().decode())
    for partition in [*PARTITIONS] * 5:
        send(producer, "orders", partition, note)
    if producer.flush(TIMEOUT + 1) or errors:
        raise KafkaException(errors[0] if errors else "no acknowledgement")


def keep_writing():
    """Prints each acknowledged record, until its input is closed."""
    producer = open_client(Producer, {"acks": "all", "message.timeout.ms": TIMEOUT * 1000})
    note = lambda error, record: error or print(record.value().decode(), flush=True)
    while not select.select([sys.stdin], [], [], 1)[0]:
        for partition in PARTITIONS:
            try:
                send(producer, "orders", partition, note)
            except KafkaException:
                pass  # A cluster that has lost the topic refuses the record at once.
        producer.poll(0)
    os._exit(0)


def read_to_end(consumer):
    ends, deadline = {}, time.time() + TIMEOUT
    while len(ends) < len(PARTITIONS):
        if time.time() > deadline:
            raise TimeoutError(f"{len(consumer.assignment())} partitions assigned, {len(ends)} read to their end")
        record = consumer.poll(0.2)
        if record is None:
            continue
        if not record.error():
            readable.add(record.value().decode())
        elif record.error().code() == KafkaError._PARTITION_EOF:
            ends[record.partition()] = record.offset()
        else:
            raise KafkaException(record.error())
    return ends


def open_consumer(group, settings):
    return open_client(Consumer, {"group.id": group, "enable.auto.commit": False, "enable.partition.eof": True,
                                  "check.crcs": True, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100,
                                  **settings})


def read_all(topic="orders"):
    consumer = open_consumer("unused", {})
    consumer.assign([TopicPartition(topic, partition, -2) for partition in PARTITIONS])
    read_to_end(consumer)


def read_in_group(suffix):
    # A static member takes the place of its predecessor at once.
    consumer = open_consumer(f"billing-{suffix}", {"session.timeout.ms": 10000, "group.instance.id": "only"})
    consumer.subscribe(["orders"])
    offsets = [TopicPartition("orders", *end) for end in read_to_end(consumer).items()]
    try:
        for committed in consumer.commit(offsets=offsets, asynchronous=False):
            if committed.error:
                raise KafkaException(committed.error)
    except KafkaException as error:
        raise RuntimeError(f"commit: {describe(error)}") from error
    consumer.close()


def transact(suffix):
    producer = open_client(Producer, {"transactional.id": f"payer-{suffix}", "transaction.timeout.ms": 30000})
    producer.init_transactions(TIMEOUT)
    producer.list_topics("payments", TIMEOUT)
    producer.begin_transaction()
    send(producer, "payments", SUFFIXES.index(suffix))
    producer.commit_transaction(TIMEOUT)


def create_topic(name, partitions=-1, config={}):
    topics = [NewTopic(name, partitions, -1, config=config)]
    admin.create_topics(topics, request_timeout=TIMEOUT, operation_timeout=TIMEOUT)[name].result()


def wait_for_replicas():
    """Waits for every ISR, and then elects the preferred leaders, as Kafka does after 5 min."""
    deadline = time.time() + TIMEOUT
    while True:
        topics = admin.list_topics(timeout=TIMEOUT).topics
        partitions = [(name, each) for name, topic in topics.items() for each in topic.partitions.values()]
        behind = [f"{name}-{each.id}" for name, each in partitions if each.leader < 0 or len(each.isrs) < len(each.replicas)]
        if not behind:
            break
        if time.time() > deadline:
            raise TimeoutError(f"{len(behind)} partitions lack replicas, such as {behind[0]}")
        time.sleep(0.5)
    moved = [TopicPartition(name, each.id) for name, each in partitions if each.leader != each.replicas[0]]
    if moved:
        admin.elect_leaders(ElectionType.PREFERRED, moved).exception(TIMEOUT)
        time.sleep(1)


def configure(kind, name, key, value):
    operation = AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
    resource = ConfigResource(kind, name, incremental_configs=[ConfigEntry(key, value, incremental_operation=operation)])
    admin.incremental_alter_configs([resource], request_timeout=TIMEOUT)[resource].result()


def fill_customers():
    create_topic("customers", len(PARTITIONS), {"cleanup.policy": "compact"})
    producer, month_ago = open_client(Producer, {}), int(time.time() - 30 * 86400) * 1000
    for key in range(30):
        producer.produce("customers", f"<customers-{key % 3} {key}>", str(key), key % 3, timestamp=month_ago)
    if producer.flush(TIMEOUT):
        raise TimeoutError("no acknowledgement")


def fill_countries():
    """No client writes to this topic again."""
    create_topic("countries", len(PARTITIONS))
    producer = open_client(Producer, {})
    for partition in [*PARTITIONS] * 5:
        send(producer, "countries", partition)
    if producer.flush(TIMEOUT):
        raise TimeoutError("no acknowledgement")


def grow_topic(partitions, megabytes):
    config = {"min.insync.replicas": "1", "segment.bytes": str(2**20)}
    topic = NewTopic("clicks", partitions, replica_assignment=[[1]] * partitions, config=config)
    admin.create_topics([topic], request_timeout=TIMEOUT)["clicks"].result()
    producer = open_client(Producer, {"message.timeout.ms": TIMEOUT * 1000})
    for _ in range(megabytes * 10):
        producer.produce("clicks", os.urandom(2**20 // 10))
    producer.flush(TIMEOUT)


def send_without_key():
    errors, producer = [], open_client(Producer, {})
    for _ in range(3):
        send(producer, "customers", 0, lambda error, _: errors.append(error))
        producer.flush(TIMEOUT)
    if any(errors):
        raise KafkaException(errors[-1])


def close_compacted_segments(topic):
    """The cleaner leaves the newest segment alone. Under this lag, the next record begins a new one."""
    resource = ConfigResource("topic", topic)
    if "compact" not in admin.describe_configs([resource])[resource].result()["cleanup.policy"].value:
        return
    configure("topic", topic, "max.compaction.lag.ms", "1000")
    time.sleep(2)
    producer = open_client(Producer, {})
    for partition in PARTITIONS:
        producer.produce(topic, f"<{topic}-{partition} {(key := uuid.uuid4().hex)}>", key, partition)
    producer.flush(TIMEOUT)


def read_kept(topic):
    if topic not in admin.list_topics(timeout=TIMEOUT).topics:
        return
    if REQUEST["mayConfigure"]:
        close_compacted_segments(topic)
    time.sleep(CLEANUP_SECONDS)
    read_all(topic)


def describe(error):
    cause = error.args[0] if error.args else error
    return f"{cause.name()} ({cause.str()[:120]})" if isinstance(cause, KafkaError) else str(cause)


def attempt(tasks):
    """Runs the tasks at once, and lists the failures."""
    pool, deadline = ThreadPoolExecutor(len(tasks) or 1), time.time() + 2 * TIMEOUT
    failures = []
    for name, future in [(name, pool.submit(*task)) for name, task in tasks.items()]:
        try:
            future.result(max(0, deadline - time.time()))
        except Exception as error:
            failures.append(f"{name}: {describe(error) or 'no answer'}")
    return failures


if REQUEST["action"] == "keep-writing":
    keep_writing()
admin = open_client(AdminClient, {})
lagging, working = [], []
if REQUEST["action"] == "configure":
    failed = attempt({"configure": (configure, *REQUEST["setting"])})
elif REQUEST["action"] == "create-topics":
    tasks = {name: (create_topic, name, len(PARTITIONS)) for name in ("orders", "payments")}
    failed = attempt({**tasks, "countries": (fill_countries,)})
elif REQUEST["action"] == "read-topics":
    failed = attempt({name: (read_all, name) for name in REQUEST["topics"]})
elif REQUEST["action"] == "fill-customers":
    failed = attempt({"fill": (fill_customers,)})
elif REQUEST["action"] == "grow-topic":
    failed = attempt({"grow": (grow_topic, REQUEST["partitions"], REQUEST["megabytes"])})
elif REQUEST["action"] == "forget-keys":
    failed = attempt({"write without a key": (send_without_key,)})
elif REQUEST["action"] == "read-kept":
    failed = attempt({name: (read_kept, name) for name in ("orders", "payments", "customers")})
else:
    waits = {"replicas": (wait_for_replicas,)}
    lagging = attempt(waits) if REQUEST["waitsForReplicas"] else []
    tasks = {
        "write": (write,),
        "read": (read_all,),
        **{f"group {suffix}": (read_in_group, suffix) for suffix in SUFFIXES},
        **{f"transaction {suffix}": (transact, suffix) for suffix in SUFFIXES},
        "create topic": (create_topic, f"new-{uuid.uuid4().hex[:8]}"),
    }
    tasks = {name: tasks[name] for name in REQUEST.get("only", tasks)}
    failed = attempt(tasks)
    # A second read has the records of this round too.
    if not failed and "read" in tasks:
        failed = attempt({"read": (read_all,)})
    working = [name for name in tasks if not any(failure.startswith(f"{name}:") for failure in failed)]
answer = {"failed": failed, "working": working, "lagging": lagging, "acknowledged": acknowledged, "readable": [*readable]}
print(json.dumps(answer), flush=True)
os._exit(0)
