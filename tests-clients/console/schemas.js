// The schemas and the Avro records that the tests of the screens Records and Schemas set up.

export const FLIGHT = {
  type: 'record',
  name: 'Flight',
  namespace: 'gov.bts',
  fields: [['id', 'long'], ['date', 'string'], ['delay', 'int'], ['distance', 'int'], ['origin', 'string'], ['destination', 'string']].map(([name, type]) => ({ name, type })),
};
export const withField = (schema, field) => ({ ...schema, fields: [...schema.fields, field] });

/** Deletes a subject for good when the test ends, unless the test has. */
export const deleteAfter = ({ ottla, defer }, subject) => defer(() => ottla(['schema', 'delete', subject, '--permanent', '--yes']).catch(() => {}));

/** Returns the schema's id. A schema that is a string is Protobuf. */
export async function register(tools, subject, schema, ...options) {
  const [type, text] = typeof schema === 'string' ? ['protobuf', schema] : ['avro', JSON.stringify(schema)];
  deleteAfter(tools, subject);
  return JSON.parse(await tools.ottla(['schema', 'register', subject, '-', '--type', type, '-o', 'json', ...options], text))[0].id;
}

export async function createTopic({ ottla, defer }, name, ...options) {
  await ottla(['topic', 'create', name, ...options]);
  defer(() => ottla(['topic', 'delete', name, '--yes']));
}

/** Copies the oldest flights of the topic `flights` as Avro. Returns them, and the id of their schema. */
export async function createAvroFlights(tools, name, count) {
  await createTopic(tools, name, '--partitions', '3');
  const id = await register(tools, `${name}-value`, FLIGHT);
  const page = await tools.admin.api(`records?topic=flights&limit=${count}`);
  const records = page.json.records.map(({ key, value, timestamp_ms: time }) => ({ key: key.text, value: JSON.parse(value.text), timestamp: Number(time) }));
  await tools.ottla(['produce', name, '--format', 'json', '--value-schema', `${name}-value`], records.map((record) => JSON.stringify(record)).join('\n'));
  return { id, flights: records.map(({ value }) => value) };
}
