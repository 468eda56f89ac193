// Writes three records, and reads them in a consumer group. Needs kafkajs.
import kafkajs from "kafkajs";

const kafka = new kafkajs.Kafka({ brokers: ["localhost:9092"], logLevel: kafkajs.logLevel.NOTHING });

const producer = kafka.producer({ idempotent: true });
await producer.connect();
const messages = ["Ottla", "Felice", "Milena"].map((name) => ({ key: name, value: `Dear ${name}` }));
await producer.send({ topic: "greetings", messages }); // This waits until the broker has acknowledged them.
await producer.disconnect();

const consumer = kafka.consumer({ groupId: "readers" });
await consumer.connect();
await consumer.subscribe({ topic: "greetings", fromBeginning: true }); // A new group begins with the oldest record.
let count = 0;
await new Promise((resolve, reject) => {
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error));
  consumer.run({
    // KafkaJS commits a record only after this function has returned, so a crash skips nothing.
    eachMessage: async ({ message }) => {
      console.log(`${message.offset} ${message.value}`);
      if (++count === 3) resolve(undefined); // A service would go on.
    },
  });
});
await consumer.disconnect();
