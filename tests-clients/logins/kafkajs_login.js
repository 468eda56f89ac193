'use strict'
// Logs in by kafkajs once for each given case.

const fs = require('fs')
const path = require('path')
const { Kafka, logLevel } = require(path.join(process.argv[2], 'kafkajs'))

function sasl({ mechanism, user, password }) {
  if (!mechanism) return undefined
  return mechanism === 'OAUTHBEARER'
    ? { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: password }) }
    : { mechanism: mechanism.toLowerCase(), username: user, password }
}

function ssl({ authority, certificate }) {
  const own = certificate && fs.readFileSync(certificate)
  return authority ? { ca: [fs.readFileSync(authority)], key: own, cert: own } : undefined
}

async function logIn(given) {
  const { name, bootstrap, topic } = given
  const kafka = new Kafka({
    brokers: [bootstrap],
    sasl: sasl(given),
    ssl: ssl(given),
    logLevel: logLevel.NOTHING,
    connectionTimeout: 90_000,
    authenticationTimeout: 90_000,
    retry: { retries: 1 },
  })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic, messages: [{ value: name }] })
  await producer.disconnect()
  const consumer = kafka.consumer({ groupId: name })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error('the record did not come back')), 90_000).unref()
    consumer.run({ eachMessage: async ({ message }) => message.value.toString() === name && resolve() }).catch(reject)
  })
  await consumer.disconnect()
}

async function main() {
  for (const one of JSON.parse(process.argv[3])) {
    const outcome = await logIn(one).then(() => 'ok', error => `${error.name} ${String(error.message).replace(/\s+/g, ' ')}`)
    console.log(one.name, outcome)
  }
  process.exit()
}

main()
