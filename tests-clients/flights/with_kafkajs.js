'use strict'
// The flights with kafkajs: `produce`, `consume` in a group, `read` from a time or from committed offsets
// to the end. `client.py` describes the lines of the input and of the journal.
//
// kafkajs's idempotent producer keeps its promise only if the application follows three rules:
// - It sends one batch at a time (maxInFlightRequests: 1, and each send awaited). The producer numbers batches when it
//   sends them, so two batches at once to a partition could have the same sequence.
// - The producer's own retries outlast the broker's absence. They repeat the batch with the same sequence, which the broker
//   recognises. If a send has failed for good, the application must not repeat it, since partitions that did succeed would be
//   written twice. This program stops instead.
// - A send goes to one partition only. The producer notes answers by broker. If the leader of a partition dies, and the new leader
//   has already answered for its own partitions, the batch of the moved partition is never sent again, without any error.

const crypto = require('crypto')
const fs = require('fs')
const path = require('path')
const readline = require('readline')

const [mode, nodeModules, bootstrap, topic, ...rest] = process.argv.slice(2)
const { Kafka, CompressionTypes, Partitioners, logLevel } = require(path.join(nodeModules, 'kafkajs'))

const COMMIT_EVERY_MS = 1000
const SEND_RECORDS = 1000
const secured = JSON.parse(process.env.SECURED || 'null')
const login = secured && {
  ssl: { ca: [fs.readFileSync(secured.authority)] },
  sasl: { mechanism: 'plain', username: secured.user, password: secured.password },
}
const kafka = new Kafka({
  ...login,
  brokers: bootstrap.split(','),
  clientId: 'flights',
  logLevel: logLevel.NOTHING,
  retry: { initialRetryTime: 100, maxRetryTime: 1000, retries: 1000 },
})

const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

// Tells where the producer will put a message by its default.
async function partitioner() {
  const admin = kafka.admin()
  await admin.connect()
  const { topics: [{ partitions: partitionMetadata }] } = await admin.fetchTopicMetadata({ topics: [topic] })
  await admin.disconnect()
  const choose = Partitioners.DefaultPartitioner()
  return message => choose({ topic, partitionMetadata, message })
}

async function produce(input, perSecond) {
  const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, allowAutoTopicCreation: false })
  await producer.connect()
  const started = Date.now()
  const size = Number(perSecond) ? Math.min(SEND_RECORDS, Math.ceil(perSecond / 10)) : SEND_RECORDS
  let acked = 0
  let messages = []
  const partitionOf = await partitioner()
  const send = async () => {
    const perPartition = new Map()
    for (const message of messages) {
      const partition = partitionOf(message)
      perPartition.set(partition, [...(perPartition.get(partition) || []), message])
    }
    for (const ofOne of perPartition.values()) {
      await producer.send({ topic, acks: -1, compression: CompressionTypes.GZIP, messages: ofOne })
    }
    acked += messages.length
    messages = []
    console.log(`acked ${acked}`)
    if (Number(perSecond)) await sleep(started + (acked * 1000) / perSecond - Date.now())
  }
  for await (const line of readline.createInterface({ input: fs.createReadStream(input), crlfDelay: Infinity })) {
    const [, key, timestamp, value] = line.split('\t')
    messages.push({ key, timestamp, value })
    if (messages.length === size) await send()
  }
  if (messages.length) await send()
  await producer.disconnect()
}

class Journal {
  constructor(file) {
    this.file = fs.openSync(file, 'w')
    this.lines = []
    this.next = new Map()
  }

  assigned(partition) {
    this.next.delete(partition)
    this.lines.push(`A ${Date.now()} ${partition}\n`)
  }

  record(partition, { offset, key, timestamp, value }) {
    const digest = crypto.createHash('md5').update(key).update(`\0${timestamp}\0`).update(value).digest('hex')
    this.lines.push(`R ${partition} ${offset} ${digest.slice(0, 16)}\n`)
    this.next.set(partition, BigInt(offset) + 1n)
    if (this.lines.length > 10000) this.flush()
  }

  note(event, offsets) {
    const time = Date.now()
    for (const [partition, offset] of offsets) this.lines.push(`${event} ${time} ${partition} ${offset}\n`)
  }

  flush() {
    fs.writeSync(this.file, this.lines.join(''))
    this.lines = []
  }
}

async function consume(group, journalFile, stopFile) {
  const journal = new Journal(journalFile)
  const consumer = kafka.consumer({ groupId: group, sessionTimeout: 15000, heartbeatInterval: 1000, allowAutoTopicCreation: false })
  let committedAt = Date.now()
  const commit = async () => {
    const offsets = [...journal.next]
    if (!offsets.length) return
    committedAt = Date.now()
    journal.note('T', offsets)
    try {
      await consumer.commitOffsets(offsets.map(([partition, offset]) => ({ topic, partition, offset: String(offset) })))
    } catch (error) {
      // The broker is down, or the group rebalances. The records are delivered once more.
      console.log('commit failed:', error.message)
    }
  }
  // The return of commitOffsets proves nothing: a consumer that is being restarted returns without a commit.
  consumer.on(consumer.events.COMMIT_OFFSETS, ({ payload }) => {
    for (const { partitions } of payload.topics) journal.note('C', partitions.map(p => [p.partition, p.offset]))
  })
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
    journal.next.clear()
    for (const partition of payload.memberAssignment[topic] || []) journal.assigned(partition)
  })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({
    autoCommit: false,
    eachBatch: async ({ batch, resolveOffset, heartbeat, isRunning, isStale }) => {
      if (!isRunning() || isStale()) return
      // After a leader change, the fetchers of both brokers may ask for a partition from the same offset. A repeated fetch is
      // kafkajs's own doing, and is skipped. Records that a broker repeats within a fetch or before its offset still count.
      const next = journal.next.get(batch.partition) ?? 0n
      const isRepeatedFetch = BigInt(batch.fetchedOffset) < next
      for (const message of batch.messages) {
        if (!isRepeatedFetch || BigInt(message.offset) >= next) journal.record(batch.partition, message)
      }
      // Comes before anything that can throw, so that a delivered batch does not come again by itself.
      resolveOffset(batch.lastOffset())
      if (Date.now() - committedAt > COMMIT_EVERY_MS) await commit()
      await heartbeat()
    },
  })
  while (!fs.existsSync(stopFile)) {
    await sleep(200)
    if (Date.now() - committedAt > COMMIT_EVERY_MS) await commit()
  }
  await consumer.disconnect()
  journal.flush()
}

/** Reads from `time MS`. With `committed NAME` it commits half-way for the group NAME, and reads from there. */
async function read(from, argument, journalFile) {
  const journal = new Journal(journalFile)
  const admin = kafka.admin()
  await admin.connect()
  const ends = new Map((await admin.fetchTopicOffsets(topic)).map(p => [p.partition, BigInt(p.high)]))
  let starts
  if (from === 'time') {
    starts = await admin.fetchTopicOffsetsByTimestamp(topic, Number(argument))
  } else {
    const half = [...ends].map(([partition, end]) => ({ partition, offset: String(end / 2n) }))
    await admin.setOffsets({ groupId: argument, topic, partitions: half })
    starts = (await admin.fetchOffsets({ groupId: argument, topics: [topic] }))[0].partitions
  }
  await admin.disconnect()
  const consumer = kafka.consumer({ groupId: `${argument}-reads`, allowAutoTopicCreation: false })
  const left = new Map(starts.map(s => [s.partition, ends.get(s.partition) - BigInt(s.offset)]))
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  for (const { partition } of starts) journal.assigned(partition)
  await consumer.run({
    autoCommit: false,
    eachBatch: async ({ batch, isStale, isRunning }) => {
      // Skip a batch that was fetched before the seek took effect.
      if (isStale() || !isRunning()) return
      for (const message of batch.messages) {
        journal.record(batch.partition, message)
        left.set(batch.partition, left.get(batch.partition) - 1n)
      }
    },
  })
  for (const { partition, offset } of starts) consumer.seek({ topic, partition, offset })
  while ([...left.values()].some(count => count > 0n)) await sleep(100)
  await consumer.disconnect()
  journal.flush()
}

const modes = { produce, consume, read }
modes[mode](...rest).then(
  () => process.exit(0),
  error => {
    console.error(error)
    process.exit(1)
  },
)
