// The screens of the schema registry, and the routes behind them.
import assert from 'node:assert/strict';
import { FLIGHT, createTopic, deleteAfter, register, withField } from '../schemas.js';
import { startNode } from '../single_node.js';
import { ODD, ODD_SHOWN, eventually } from '../tab.js';

const CARRIER = { name: 'carrier', type: ['null', 'string'], default: null };
const heading = (tab, name) => tab.page.getByRole('heading', { level: 1, name, exact: true }).waitFor();
const changed = async (tab, tag) => (await tab.main.locator(`.schema-text ${tag}`).allInnerTexts()).map((line) => line.trim());

export default {
  async 'subjects are listed, compared, and linked with their topics and references'(tools) {
    const { admin } = tools;
    await createTopic(tools, 'departures');
    await register(tools, 'airport', { type: 'enum', name: 'Airport', namespace: 'gov.bts', doc: ODD, symbols: ['JFK', 'SFO'] });
    await register(tools, 'gate-events-value', 'syntax = "proto3"; package gates; message Event { int64 flight = 1; repeated string crew = 2; }');
    await register(tools, 'departures-value', FLIGHT);
    await register(tools, 'departures-value', withField(FLIGHT, CARRIER));
    const third = withField(withField(FLIGHT, CARRIER), { name: 'diverted_to', type: ['null', 'Airport'], default: null });
    third.fields = third.fields.map((field) => (field.name === 'distance' ? { ...field, type: 'long' } : field));
    await register(tools, 'departures-value', third, '--reference', 'gov.bts.Airport=airport:1');

    await admin.open('schemas');
    assert.match(await admin.row('departures-value').innerText(), /Avro\s+3\s+3\s+\d+\s+Backward/);
    await admin.row('gate-events-value').filter({ hasText: 'Protobuf' }).waitFor();
    await admin.check('schemas');
    const { json: page } = await admin.api('schemas?filter=-VALUE&limit=1&offset=1');
    assert.deepEqual([page.total, page.items.map(({ subject }) => subject)], [2, ['gate-events-value']]);

    await admin.page.keyboard.press('Control+k');
    await admin.dialog.getByRole('combobox').fill('departures-v');
    await admin.dialog.getByRole('option', { name: /Subject/ }).click();
    await heading(admin, 'departures-value');
    await admin.main.getByLabel('Changes since').selectOption('1');
    await admin.see('3 lines added, 1 removed');
    assert.deepEqual(await changed(admin, 'del'), ['{"name": "distance", "type": "int"},']);
    assert.deepEqual((await changed(admin, 'ins')).map((line) => /"name": "(\w+)"/.exec(line)[1]), ['distance', 'carrier', 'diverted_to']);
    await admin.check('schemas-diff');

    await admin.main.getByRole('link', { name: 'airport, version 1' }).click();
    await admin.see(ODD_SHOWN.slice(0, 37));
    await admin.main.getByRole('link', { name: 'departures-value, version 3' }).click();
    await admin.main.getByRole('link', { name: 'departures', exact: true }).click();
    await admin.main.getByRole('link', { name: 'Avro values' }).click();
    await heading(admin, 'departures-value');
    await admin.open('subject', { name: 'gate-events-value' });
    await admin.see('repeated string crew = 2;');
    assert.match((await admin.api('schemas/delete?dry_run=true', { subject: 'airport' })).json.message, /version 3 of departures-value refers to/);
  },

  async 'a schema is checked, registered, configured and deleted'(tools) {
    const { admin } = tools;
    const subject = 'a/b +c-value';
    deleteAfter(tools, subject);
    admin.allow(409);
    await admin.open('schemas');
    await admin.click('Register schema');
    assert.equal(await admin.preview({ Subject: subject, Schema: '{"type": "recrod"}' }), null);
    await admin.see('recrod');
    assert.equal(await admin.preview({ Schema: JSON.stringify(FLIGHT) }), `ottla schema register --type avro '${subject}' FILE`);
    assert.equal((await admin.api(`schemas/subject?${new URLSearchParams({ subject })}`)).status, 404);
    await admin.confirm();
    await heading(admin, subject);

    const incompatible = JSON.stringify(withField(FLIGHT, { name: 'gate', type: 'string' }), null, 2);
    await admin.click('New version');
    await admin.preview();
    await admin.see('Change nothing, since version 1');
    assert.equal(await admin.preview({ Schema: incompatible }), null);
    await admin.see(/READER_FIELD_MISSING_DEFAULT_VALUE.*gate/);
    await admin.check('schemas-refusal');
    await admin.click('Cancel');

    await admin.click('Compatibility');
    assert.equal(await admin.preview({ Level: 'FORWARD' }), `ottla schema config --compatibility FORWARD '${subject}'`);
    await admin.confirm();
    await admin.see('Upgrade producers first');
    await admin.click('New version');
    await admin.preview({ Schema: incompatible });
    await admin.confirm();
    await admin.see('"gate"');

    await admin.click('Delete this version');
    assert.equal(await admin.preview(), `ottla schema delete '${subject}:2'`);
    await admin.confirm();
    await admin.main.getByText('"gate"').waitFor({ state: 'detached' });
    const { id } = (await admin.api(`schemas/subject?${new URLSearchParams({ subject })}`)).json.schema;
    await admin.click('Delete the subject');
    await admin.preview();
    await admin.confirm(subject);
    await admin.see('No schemas');
    // Records still name a deleted schema.
    await admin.open('schema', { name: id });
    await admin.see('"destination"');
    for (const body of [{ subject: '', level: 'NONE' }, { level: 'SOME' }, {}]) assert.equal((await admin.api('schemas/level/set', body)).status, 400);
  },

  async 'subjects follow the ACLs of their topics'(tools) {
    const { viewer } = tools;
    await register(tools, 'flights.visible-value', FLIGHT);
    await register(tools, 'hidden-value', FLIGHT);
    await eventually(async () => assert.deepEqual((await viewer.api('schemas')).json.items.map(({ subject }) => subject), ['flights.visible-value']));
    const { id } = (await viewer.api('schemas/subject?subject=flights.visible-value')).json.schema;
    assert.deepEqual((await viewer.api(`schemas/id?id=${id}`)).json.versions, [{ subject: 'flights.visible-value', version: 1 }]);
    await viewer.open('subject', { name: 'hidden-value' });
    await viewer.see('You are not authorized to see this');
    const subject = 'flights.visible-value';
    for (const [path, body] of [
      ['register', { subject, format: 'AVRO', text: JSON.stringify(withField(FLIGHT, CARRIER)) }],
      ['level/set', { subject, level: 'NONE' }], ['level/set', { level: 'NONE' }], ['delete', { subject }],
    ]) assert.equal((await viewer.api(`schemas/${path}`, body)).status, 403, path);
  },

  async 'a cluster without a registry names the key that turns it on'(tools) {
    const node = await startNode(tools);
    const tab = await tools.newTab(null, node.url);
    await tab.open('schemas');
    await tab.see('ottla.registry.listener');
    await tab.check('schemas-none');
    const { status, json } = await tab.api('schemas/register', { subject: 'a', format: 'AVRO', text: '"int"' });
    assert.equal(status, 409);
    assert.match(json.message, /Set ottla\.registry\.listener/);
  },
};
