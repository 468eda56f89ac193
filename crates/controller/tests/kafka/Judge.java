// Kafka's own controller, without its log: reads records that our controller has written, and says for a request what it would
// decide. It is in Kafka's package because its managers are package-private. `src/tests/kafka_process.rs` drives it.
package org.apache.kafka.controller;

import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.controller.metrics.QuorumControllerMetrics;
import org.apache.kafka.image.*;
import org.apache.kafka.image.writer.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.metadata.placement.StripedReplicaPlacer;
import org.apache.kafka.server.common.*;
import org.apache.kafka.timeline.SnapshotRegistry;

public class Judge {
    static final String CLUSTER = "Ottla-test-cluster-ids";
    static final long SESSION_NS = TimeUnit.SECONDS.toNanos(9);

    static class Clock implements Time {
        long now = 0;
        public long milliseconds() { return now / 1_000_000; }
        public long nanoseconds() { return now; }
        public void sleep(long ms) { now += ms * 1_000_000; }
    }

    final Clock time = new Clock();
    final SnapshotRegistry registry = new SnapshotRegistry(new LogContext());
    final FeatureControlManager features;
    final ClusterControlManager cluster;
    final ConfigurationControlManager configs;
    final ReplicationControlManager replication;
    final ProducerIdControlManager producerIds;
    final ClientQuotaControlManager quotas;
    final ScramControlManager scram;
    MetadataImage image = MetadataImage.EMPTY;
    MetadataDelta delta = new MetadataDelta.Builder().build();
    // The last offset that each registration has said it has read.
    final Map<BrokerIdAndEpoch, Long> read = new HashMap<>();
    // A broker that was told to shut down in order waits for the others to read as far as the end of that batch.
    int leaving = -1;

    Judge() {
        var kraft = new KRaftVersionAccessor() {
            public KRaftVersion kraftVersion() { return KRaftVersion.KRAFT_VERSION_1; }
            public void upgradeKRaftVersion(int epoch, KRaftVersion version, boolean validateOnly) { }
        };
        features = new FeatureControlManager.Builder().setSnapshotRegistry(registry).setKRaftVersionAccessor(kraft)
            .setQuorumFeatures(new QuorumFeatures(1, QuorumFeatures.defaultSupportedFeatureMap(true), List.of(1))).build();
        cluster = new ClusterControlManager.Builder().setLogContext(new LogContext()).setClusterId(CLUSTER).setTime(time)
            .setSnapshotRegistry(registry).setSessionTimeoutNs(SESSION_NS).setReplicaPlacer(new StripedReplicaPlacer(new Random(1)))
            .setFeatureControlManager(features).setMetrics(new QuorumControllerMetrics(Optional.empty(), time, 0))
            .setBrokerShutdownHandler((id, clean, records) -> this.replication().handleBrokerShutdown(id, clean, records)).build();
        configs = new ConfigurationControlManager.Builder().setSnapshotRegistry(registry).setFeatureControl(features)
            .setKafkaConfigSchema(kafka.server.KafkaRaftServer.configSchema()).build();
        replication = new ReplicationControlManager.Builder().setSnapshotRegistry(registry).setLogContext(new LogContext())
            .setConfigurationControl(configs).setClusterControl(cluster).setFeatureControl(features).build();
        producerIds = new ProducerIdControlManager.Builder().setSnapshotRegistry(registry).setClusterControlManager(cluster).build();
        quotas = new ClientQuotaControlManager.Builder().setSnapshotRegistry(registry).build();
        scram = new ScramControlManager.Builder().setSnapshotRegistry(registry).build();
    }

    ReplicationControlManager replication() { return replication; }

    // As QuorumController.replay.
    void replay(ApiMessage record, long offset) {
        if (record instanceof RegisterBrokerRecord r) cluster.replay(r, offset);
        else if (record instanceof UnregisterBrokerRecord r) cluster.replay(r);
        else if (record instanceof BrokerRegistrationChangeRecord r) cluster.replay(r);
        else if (record instanceof RegisterControllerRecord r) cluster.replay(r);
        else if (record instanceof UnregisterControllerRecord r) cluster.replay(r);
        else if (record instanceof TopicRecord r) replication.replay(r);
        else if (record instanceof PartitionRecord r) replication.replay(r);
        else if (record instanceof PartitionChangeRecord r) replication.replay(r);
        else if (record instanceof RemoveTopicRecord r) replication.replay(r);
        else if (record instanceof ClearElrRecord r) clearElr(r);
        else if (record instanceof ConfigRecord r) configs.replay(r);
        else if (record instanceof FeatureLevelRecord r) features.replay(r);
        else if (record instanceof ProducerIdsRecord r) producerIds.replay(r);
        else if (record instanceof ClientQuotaRecord r) quotas.replay(r);
        else if (record instanceof UserScramCredentialRecord r) scram.replay(r);
        else if (record instanceof RemoveUserScramCredentialRecord r) scram.replay(r);
        else if (record instanceof BeginTransactionRecord || record instanceof EndTransactionRecord
            || record instanceof AbortTransactionRecord || record instanceof NoOpRecord) return;
        else throw new IllegalStateException("the judge does not know " + record);
        delta.replay(record);
    }

    // Kafka 4.4 leaves the partitions in its index of who is eligible. Once such a topic is deleted, that broker cannot register
    // any more: the controller stumbles over the topic that there is not.
    void clearElr(ClearElrRecord record) {
        var eligible = new HashMap<TopicIdPartition, int[]>();
        image.topics().topicsById().forEach((id, topic) -> topic.partitions().keySet().forEach(index -> {
            var partition = replication.getPartition(id, index);
            if (partition != null) eligible.put(new TopicIdPartition(id, index), partition.elr);
        }));
        replication.replay(record);
        eligible.forEach((id, elr) -> {
            if (replication.getPartition(id.topicId(), id.partitionId()).elr.length == 0)
                replication.brokersToElrs().update(id.topicId(), id.partitionId(), elr, new int[0]);
        });
    }

    record Decided(ControllerResult<?> result, ApiMessage response) { }

    Decided decide(ApiKeys key, short version, ByteBufferAccessor in, long nextOffset) {
        var header = new RequestHeaderData().setRequestApiKey(key.id).setRequestApiVersion(version);
        var context = new ControllerRequestContext(header, KafkaPrincipal.ANONYMOUS, OptionalLong.empty());
        switch (key) {
            case ALTER_PARTITION: return same(replication.alterPartition(context, new AlterPartitionRequestData(in, version)));
            case ELECT_LEADERS: return same(replication.electLeaders(new ElectLeadersRequestData(in, version)));
            case ASSIGN_REPLICAS_TO_DIRS:
                return same(replication.handleAssignReplicasToDirs(new AssignReplicasToDirsRequestData(in, version)));
            case ALTER_PARTITION_REASSIGNMENTS:
                return same(replication.alterPartitionReassignments(new AlterPartitionReassignmentsRequestData(in, version)));
            case UNREGISTER_BROKER:
                return new Decided(replication.unregisterBroker(new UnregisterBrokerRequestData(in, version).brokerId()),
                    new UnregisterBrokerResponseData());
            case ALLOCATE_PRODUCER_IDS: {
                var request = new AllocateProducerIdsRequestData(in, version);
                var result = producerIds.generateNextProducerId(request.brokerId(), request.brokerEpoch());
                return new Decided(result, new AllocateProducerIdsResponseData()
                    .setProducerIdStart(result.response().firstProducerId()).setProducerIdLen(result.response().size()));
            }
            case BROKER_REGISTRATION: {
                var finalized = new HashMap<>(features.finalizedFeatures(Long.MAX_VALUE).featureMap());
                finalized.put(KRaftVersion.FEATURE_NAME, (short) 1);
                var result = cluster.registerBroker(new BrokerRegistrationRequestData(in, version), nextOffset,
                    new FinalizedControllerFeatures(finalized, Long.MAX_VALUE), true);
                return new Decided(result, new BrokerRegistrationResponseData().setBrokerEpoch(result.response().epoch()));
            }
            case BROKER_HEARTBEAT: {
                var request = new BrokerHeartbeatRequestData(in, version);
                cluster.trackBrokerHeartbeat(request.brokerId(), request.brokerEpoch());
                var registered = cluster.registerBrokerRecordOffset(request.brokerId());
                if (registered.isEmpty()) throw Errors.STALE_BROKER_EPOCH.exception();
                read.put(new BrokerIdAndEpoch(request.brokerId(), request.brokerEpoch()), request.currentMetadataOffset());
                var result = replication.processBrokerHeartbeat(request, registered.getAsLong());
                var reply = result.response();
                leaving = reply.inControlledShutdown() ? request.brokerId() : -1;
                return new Decided(result, new BrokerHeartbeatResponseData().setIsCaughtUp(reply.isCaughtUp())
                    .setIsFenced(reply.isFenced()).setShouldShutDown(reply.shouldShutDown()));
            }
            default: throw new IllegalStateException("the judge is not asked for " + key);
        }
    }

    static <T extends ApiMessage> Decided same(ControllerResult<T> result) { return new Decided(result, result.response()); }

    List<ApiMessageAndVersion> task(String name, int id) {
        switch (name) {
            case "electPreferred": return replication.maybeBalancePartitionLeaders().records();
            case "electUnclean": return replication.maybeElectUncleanLeaders().records();
            case "fence": {
                var records = new ArrayList<ApiMessageAndVersion>();
                var registration = cluster.registration(id);
                if (registration != null) replication.handleBrokerFenced(id, records);
                cluster.heartbeatManager().fence(id);
                // Its session is over: the contact is moved out of reach, as nothing removes just this one.
                if (registration != null) cluster.heartbeatManager().tracker().updateContactTime(
                    new BrokerIdAndEpoch(id, registration.epoch()), time.now - 10 * SESSION_NS);
                return records;
            }
            default: throw new IllegalStateException(name);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var in = new DataInputStream(new BufferedInputStream(System.in));
        var out = new DataOutputStream(new BufferedOutputStream(System.out));
        Judge judge = null;
        for (int question = in.read(); question >= 0; question = in.read()) {
            switch (question) {
                case 'B' -> {
                    judge = new Judge();
                    judge.cluster.activate();
                    continue;
                }
                case 'F' -> judge.answerTask(in, out);
                case 'I' -> judge.answerImage(out);
                case 'Q' -> judge.answerRequest(in, out);
                case 'R' -> judge.answerReplay(in, out);
                default -> throw new IllegalStateException("question " + question);
            }
            out.flush();
        }
    }

    void answerReplay(DataInputStream in, DataOutputStream out) throws IOException {
        long offset = in.readLong();
        int count = in.readInt();
        String fault = "";
        for (int i = 0; i < count; i++) {
            var bytes = sized(in);
            if (!fault.isEmpty()) continue;
            try {
                var record = MetadataRecordSerde.INSTANCE.read(new ByteBufferAccessor(ByteBuffer.wrap(bytes)), bytes.length);
                replay(record.message(), offset + i);
            } catch (Throwable e) {
                fault = e.toString();
            }
        }
        // Kafka forgets how far a broker has read whenever a record speaks of it, and a broker that shuts down waits for one more
        // heartbeat of each.
        read.forEach((broker, end) -> {
            var registration = cluster.registration(broker.id());
            if (registration != null && registration.epoch() == broker.epoch())
                cluster.heartbeatManager().touch(broker.id(), registration.fenced(), end);
        });
        if (leaving >= 0 && cluster.isUnfenced(leaving)) cluster.heartbeatManager().maybeUpdateControlledShutdownOffset(leaving, offset + count - 1);
        leaving = -1;
        // Batch by batch, as Kafka's loader does: one delta for all would keep configs of topics that have come and gone in it.
        image = delta.apply(new MetadataProvenance(offset + count - 1, 0, 0, true));
        delta = new MetadataDelta.Builder().setImage(image).build();
        sized(out, fault.getBytes(StandardCharsets.UTF_8));
    }

    void answerRequest(DataInputStream in, DataOutputStream out) throws IOException {
        time.now = in.readLong();
        long nextOffset = in.readLong();
        var key = ApiKeys.forId(in.readShort());
        short version = in.readShort();
        var bytes = new ByteBufferAccessor(ByteBuffer.wrap(sized(in)));
        try {
            var decided = decide(key, version, bytes, nextOffset);
            out.writeInt(0);
            var response = MessageUtil.toByteBufferAccessor(decided.response(), key.latestVersion()).buffer();
            var written = new byte[response.remaining()];
            response.get(written);
            sized(out, written);
            records(out, decided.result().records());
        } catch (Throwable e) {
            var error = Errors.forException(e);
            if (error == Errors.UNKNOWN_SERVER_ERROR) e.printStackTrace();
            out.writeInt(error.code());
            sized(out, new byte[0]);
            out.writeInt(0);
        }
    }

    void answerTask(DataInputStream in, DataOutputStream out) throws IOException {
        time.now = in.readLong();
        in.readLong();
        var records = task(new String(sized(in), StandardCharsets.UTF_8), in.readInt());
        out.writeInt(0);
        sized(out, new byte[0]);
        records(out, records);
    }

    void answerImage(DataOutputStream out) throws IOException {
        var writer = new RecordListWriter();
        image.write(writer, new ImageWriterOptions.Builder(image).build());
        records(out, writer.records());
    }

    static void records(DataOutputStream out, List<ApiMessageAndVersion> records) throws IOException {
        out.writeInt(records.size());
        for (var record : records) {
            var cache = new ObjectSerializationCache();
            var bytes = ByteBuffer.allocate(MetadataRecordSerde.INSTANCE.recordSize(record, cache));
            MetadataRecordSerde.INSTANCE.write(record, cache, new ByteBufferAccessor(bytes));
            sized(out, bytes.array());
        }
    }

    static void sized(DataOutputStream out, byte[] bytes) throws IOException {
        out.writeInt(bytes.length);
        out.write(bytes);
    }

    static byte[] sized(DataInputStream in) throws IOException {
        var bytes = new byte[in.readInt()];
        in.readFully(bytes);
        return bytes;
    }
}
