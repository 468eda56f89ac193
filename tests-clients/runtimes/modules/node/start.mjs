// Starts the image by Testcontainers for Node.js, prints its address, and stops it when stdin is closed.
import { text } from "node:stream/consumers";
import { KafkaContainer } from "@testcontainers/kafka";

const container = await new KafkaContainer(process.argv[2]).start();
console.log(`bootstrap.servers=${container.getHost()}:${container.getMappedPort(9093)}`);
await text(process.stdin);
await container.stop();
