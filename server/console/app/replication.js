// Replication: how far each destination of each bucket is behind, and the registered sites.

import { h, fill } from './dom.js';
import { admin, iam, query } from './api.js';
import { ask, badge, button, card, dialog, empty, every, field, form, heading, oops, say, shown, table, tick, titled } from './ui.js';
import { bytes, count, ms, plural, rate, span, when } from './format.js';
import { allOf, can, offer } from './rights.js';
import { link } from './route.js';
import { all, put, text } from './xml.js';
import { setting } from './changes.js';
import { versioning } from './empty.js';
import { iamName } from './policies.js';
import { bucketNames, showKeys } from './users.js';

const shownMax = 200; // destinations

export async function page() {
  const [destinations, sites, actions] = [h('div'), h('div', { class: 'below' }), h('div', { class: 'row' })];
  const summary = h('p', { class: 'quiet' });
  const el = h('div', { class: 'page' }, heading('Replication', summary, actions), destinations, sites);
  let last = '';
  const draw = async () => {
    const all = await admin('GET', 'replication');
    const some = all.sort((a, b) => rank(a) - rank(b)).slice(0, shownMax);
    const parts = [table('Destinations', columns(), some.map((r) => destination(r, draw))), ...some.filter((r) => r.failed > 0).map(failures)];
    parts[0].classList.add('destinations');
    const troubled = all.filter((r) => stateOf(r)[1] === 'bad').length;
    fill(summary, plural(all.length, 'destination'), troubled > 0 && ` · ${count(troubled)} with problems`);
    const text = parts.map((c) => c.textContent).join();
    if (text === last && destinations.firstChild) return; // keeps the focus and the selection
    last = text;
    fill(destinations, all.length === 0 ? empty('copy', 'No bucket is replicated', 'Replication keeps a copy of a bucket at another site. Add the other store as a site, then choose the bucket.') : parts,
      all.length > shownMax && h('p', { class: 'help' }, `“cairn replication status” shows the other ${count(all.length - shownMax)}.`));
  };
  // Numbers that are no longer current must not look like a healthy state.
  const again = () => draw().catch((err) => fill(summary, h('span', { class: 'problem' }, `Can’t update this page: ${err.message}`)));
  const drawSites = async () => {
    const all = await can('cairn:GetSites') && await admin('GET', 'sites') || [];
    fill(sites, siteList(all, drawSites));
    fill(actions, all.length > 0 && offer(button('Replicate a bucket', () => replicate(all, draw).catch(oops), { kind: 'main', icon: 'copy' }), 'cairn:ChangeReplication'),
      offer(button('Add site', () => addSite(drawSites), { kind: all.length ? '' : 'main', icon: 'plus' }), 'cairn:ChangeSites'),
      offer(button('Receive from another store', () => receive().catch(oops)), allOf(['cairn:ChangeUsers'], ...['CreateUser', 'PutUserPolicy', 'CreateAccessKey'].map((action) => ['iam:' + action, { user: 'new' }]))));
  };
  await Promise.all([draw(), drawSites()]);
  every(5, el, again);
  return el;
}

// stateOf returns the text and the kind of a destination's badge.
function stateOf(r) {
  if (r.paused) return ['paused', 'warn'];
  if (r.error) return ['stopped', 'bad'];
  if (r.failed > 0) return ['failing', 'bad'];
  if (r.threshold_minutes && r.lag_seconds > 60 * r.threshold_minutes) return ['late', 'bad'];
  if (r.walking || r.pending > 0) return ['sending', ''];
  return ['up to date', 'good'];
}

const rank = (r) => ['bad', 'warn', '', 'good'].indexOf(stateOf(r)[1]);

const columns = () => ['Bucket and destination', 'State', 'Lag', 'Pending', 'Sent', 'Complete until', h('span', { class: 'off-screen' }, 'Actions')];
const small = (text) => h('small', { class: 'remark' }, text);
const amount = (changes, size) => [bytes(size), small(plural(changes, 'change'))];

function destination(r, draw) {
  const changes = r.pending + r.failed;
  return [
    [h('a', { href: link('b', r.bucket) }, r.bucket), small(`to ${r.site}/${r.remote_bucket}`)],
    [badge(...stateOf(r)), r.error && small(`Nothing can be sent${r.error_since ? ' since ' + when(r.error_since) : ''}: ${r.error}`),
      r.walking && small(`Searching for versions that are not queued: ${count(r.examined)} examined`)],
    [span(r.lag_seconds), r.threshold_minutes > 0 && small(`threshold: ${span(60 * r.threshold_minutes)}`)],
    changes ? amount(changes, r.pending_bytes) : 'nothing', amount(r.sent, r.sent_bytes),
    r.complete_until ? when(r.complete_until) : 'not known yet',
    !r.write_back && offer(button('Stop…', () => stopReplication(r, draw), { small: true, title: 'Stop replication' }), 's3:PutReplicationConfiguration', { bucket: r.bucket }),
  ];
}

function failures(r) {
  const list = r.failures || [];
  return card(`${r.bucket} to ${r.site}/${r.remote_bucket}`,
    h('p', { class: 'problem' }, `${plural(r.failed, 'change has', 'changes have')} failed. cairn keeps retrying.`, list.length < r.failed && ` These are the first ${count(list.length)}:`),
    h('ul', { class: 'plain-list' }, list.map((f) => h('li', null, titled([h('strong', null, shown(f.key)), h('br'), f.error], `changed ${when(f.changed)} · ${plural(f.attempts, 'attempt')}`)))));
}

function siteList(sites, draw) {
  return sites.length > 0 && card('Sites', h('ul', { class: 'plain-list' }, sites.map((s) => h('li', null,
    titled([h('strong', null, s.name), ' ', badge(s.kind), ' ', s.endpoint.startsWith('http:') && badge('no TLS', 'warn')], s.endpoint, s.bytes_per_second > 0 && ` · at most ${rate(s.bytes_per_second)}`, s.rejects?.length > 0 && ` · rejects ${s.rejects.join(', ')}`),
    h('div', { class: 'row' }, offer(button(`Test ${s.name}`, () => test(s.name).catch(oops), { small: true }), 'cairn:TestSite'),
      offer(button(`Remove ${s.name}`, () => removeSite(s.name, draw), { small: true, kind: 'danger' }), 'cairn:ChangeSites'))))));
}

async function test(name) {
  const found = await admin('POST', `sites/${encodeURIComponent(name)}/test`);
  say([`${name} responded in ${ms(found.round_trip_seconds)}`, ...found.notes || []].join('. '), { bad: found.notes?.length > 0 });
}

// Setting up replication: a key at the destination, then a site and a rule at the source.

const exact = { autocapitalize: 'none', spellcheck: 'false' };
const sitePath = (name) => 'sites/' + encodeURIComponent(name);
const choice = (label, name, values, value) => field(label, name, { value, options: values.map((v) => [v, v]) });

async function bucketField() {
  const names = await bucketNames();
  if (!names.length) throw new Error('Create a bucket first.');
  return choice('Bucket', 'bucket', names);
}

// versioningField returns a checkbox that appears if a bucket lacks versioning, and a function that enables it once the box is checked.
function versioningField() {
  const box = tick('Enable versioning', 'versioning');
  box.hidden = true;
  return [box, async (v) => {
    if (!['Off', 'Suspended'].includes(await versioning(v.bucket))) return;
    box.hidden = false;
    if (!v.versioning) throw new Error(`Replication needs versioning, so that ${v.bucket} keeps previous versions of its objects. Select “Enable versioning”.`);
    const resource = setting({ bucket: v.bucket }, 'versioning', 'VersioningConfiguration');
    await resource.load();
    await resource.change((doc) => put(doc, 'Status', 'Enabled'));
  }];
}

// receive creates the user with which another store replicates into a bucket here.
async function receive() {
  const bucket = await bucketField();
  const [box, needVersioning] = versioningField();
  dialog('Receive from another store', (d) => form([
    h('p', null, 'This creates a user that can replicate into one bucket here. It can’t read objects.'),
    bucket, field('Name of the user', 'name', { required: true, placeholder: 'from-west', ...exact }), tick('Allow permanent deletes', 'deletes'), box,
  ], 'Create key', async (v) => {
    const UserName = iamName(v.name, 64);
    const arn = 'arn:aws:s3:::' + v.bucket;
    const Statement = [{ Effect: 'Allow', Action: 's3:ListBucketVersions', Resource: arn }, { Effect: 'Allow', Action: ['s3:ReplicateObject', 's3:ReplicateTags', 's3:ReplicateDelete'], Resource: arn + '/*' }];
    if (v.deletes) Statement[1].Action.push('s3:DeleteObjectVersion');
    await needVersioning(v);
    await iam('CreateUser', { UserName });
    await iam('PutUserPolicy', { UserName, PolicyName: 'replicate', PolicyDocument: JSON.stringify({ Version: '2012-10-17', Statement }) });
    const keys = await admin('POST', `users/${encodeURIComponent(UserName)}/keys`);
    d.close();
    showKeys(keys, { use: h('p', null, 'In the console of the other store, choose “Replication” and “Add site”, and enter these values.') });
  }, { dialog: d }));
}

function addSite(done) {
  const other = h('div', { hidden: true }, field('Bucket for the test', 'bucket', { ...exact, help: 'cairn writes and deletes test objects in this bucket of the site.' }),
    tick('Allow unencrypted copies', 'unencrypted', { help: 'Otherwise, encrypted objects fail if the site can’t encrypt.' }));
  const plain = tick('Allow an endpoint without TLS', 'plain', { help: 'Anyone on the network can then read the replicated objects.' });
  plain.hidden = true;
  dialog('Add site', (d) => form([
    h('div', { class: 'fields' }, field('Name', 'name', { required: true, placeholder: 'east', ...exact }),
      field('Kind', 'kind', { value: 'cairn', options: [['cairn', 'cairn'], ['s3', 'Another S3 store']], onchange: (e) => { other.hidden = e.target.value !== 's3'; } })),
    field('Endpoint', 'endpoint', { required: true, placeholder: 'https://s3.east.example.com', ...exact, help: 'The S3 address of the site, as this store’s servers reach it.', oninput: (e) => { plain.hidden = !/^\s*http:/i.test(e.target.value); } }), plain,
    field('Access key', 'key', { required: true, ...exact, help: 'If the site runs cairn, choose “Receive from another store” in its console to get a key.' }),
    field('Secret key', 'secret', { type: 'password', required: true, autocomplete: 'new-password' }), other,
    h('details', null, h('summary', null, 'Bandwidth, region and certificate'), field('Limit in MiB/s', 'limit', { type: 'number', min: '0.001', max: '1000000', step: 'any' }), field('Region', 'region', exact),
      field('Certificate authority', 'ca', { rows: 3, help: 'In PEM format. Leave it empty to trust the system’s authorities.' })),
  ], 'Test and add', async (v) => {
    if (!plain.hidden && !v.plain) throw new Error('Use an HTTPS endpoint, or select “Allow an endpoint without TLS”.');
    if (v.ca.includes('PRIVATE KEY-----')) throw new Error('“Certificate authority” contains a private key. Enter only the certificate.');
    const { site, notes = [] } = await admin('PUT', sitePath(v.name.trim()), JSON.stringify({
      kind: v.kind, endpoint: v.endpoint.trim(), region: v.region.trim(), access_key: v.key.trim(), secret_key: v.secret.trim(), ca: v.ca.trim(), no_tls: !plain.hidden, bytes_per_second: Math.round(v.limit * 2 ** 20),
      ...(v.kind === 's3' && { bucket: v.bucket.trim(), allow_unencrypted: !!v.unencrypted }),
    })).catch((err) => { throw new Error(err.message.replace('--kind s3', 'the kind “Another S3 store”')); });
    if (site.rejects?.includes('encryption') && !site.allow_unencrypted) notes.push('The site can’t encrypt, so encrypted objects will fail. Enable encryption there, or add the site again with “Allow unencrypted copies”');
    say([`Added site ${site.name}`, ...notes].join('. '), { bad: notes.length > 0 });
    await done();
  }, { dialog: d }));
}

const removeSite = (name, done) => ask(`Remove site ${name}?`, 'This deletes the settings and keys of the site. Its objects stay there.', 'Remove site', async () => {
  await admin('DELETE', sitePath(name));
  say(`Removed site ${name}`);
  await done();
});

// replicate adds a rule for a whole bucket. If that would change objects of the destination, it shows them first.
async function replicate(sites, done) {
  const bucket = await bucketField();
  const [box, needVersioning] = versioningField();
  dialog('Replicate a bucket', (d) => form([
    h('p', null, 'cairn copies existing and new objects, except those with SSE-KMS. Files that you delete here are marked as deleted there, and can be restored.'),
    bucket, choice('Site', 'site', sites.map((s) => s.name)),
    field('Bucket at the site', 'remote', { ...exact, help: 'It must exist and have versioning. Leave it empty if it has the same name.' }),
    tick('Also replicate permanent deletes', 'deletes', { help: 'The copy then does not protect against them. The site’s user needs s3:DeleteObjectVersion.' }), box,
  ], 'Start replication', async (v) => {
    const rule = { bucket: v.bucket, to: `${v.site}/${v.remote.trim() || v.bucket}` };
    const start = async () => {
      await admin('POST', 'replication/rules?' + query({ ...rule, deletes: !!v.deletes, 'allow-loss': plan.lost > 0 }));
      d.close();
      say(`Replicating ${rule.bucket} to ${rule.to}`);
      await done();
    };
    await needVersioning(v);
    const plan = await admin('GET', 'replication/plan?' + query(rule));
    if (plan.lost || plan.changed || plan.unknown?.length) confirmPlan(rule.to, plan, start); else await start();
    return true;
  }, { dialog: d }));
}

const effects = { lost: 'permanently loses a version', replaced: 'gets another current version', hidden: 'is marked as deleted', returns: 'is no longer deleted' };

function confirmPlan(to, plan, start) {
  dialog(`Changes in ${to}`, (d) => form([
    (plan.unknown || []).map((why) => h('p', null, why)),
    plan.lost > 0 && h('p', { class: 'problem' }, `${plural(plan.lost, 'object')} there will permanently lose a version. To keep such a version, first copy it to another name.`),
    plan.changed > 0 && h('p', null, `${plural(plan.changed, 'object')} there will get another current version, and keep the present one as a previous version.`),
    plan.keys?.length > 0 && table('The first objects that change', ['Object', 'Effect'], plan.keys.map((k) => [shown(k.key), effects[k.effect] || k.effect])),
    plan.lost > 0 && field('To confirm, type “replace”', 'word', { required: true, pattern: 'replace', ...exact }),
  ], 'Replicate anyway', start, { dialog: d, kind: plan.lost ? 'danger' : 'main' }), { wide: true });
}

// stopReplication removes a bucket's rules for one destination, and leaves its other rules as they are.
const stopReplication = (r, done) => ask(`Stop replicating ${r.bucket}?`, `Objects in ${r.site}/${r.remote_bucket} stay there. Pending and later changes are no longer sent.`, 'Stop replication', async () => {
  const resource = setting({ bucket: r.bucket }, 'replication', 'ReplicationConfiguration');
  await resource.load();
  await resource.change((doc) => {
    const to = (site) => all(doc, 'Rule').filter((rule) => { const arn = text(rule, 'Destination/Bucket').split(':'); return arn[3] === site && arn[5] === r.remote_bucket; });
    // The ARNs of AWS name no site.
    const rules = to(r.site).length ? to(r.site) : to('');
    if (!rules.length) throw new Error('No rule names this site. Change the rules with “aws s3api put-bucket-replication”.');
    for (const rule of rules) rule.remove();
    if (!all(doc, 'Rule').length) doc.documentElement.replaceChildren();
  });
  say('Replication stopped');
  await done();
});
