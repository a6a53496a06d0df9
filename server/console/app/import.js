// Import: the steps of a migration from another S3 store.

import { h, fill } from './dom.js';
import { admin, call, lines } from './api.js';
import { ask, badge, button, card, dialog, empty, every, factList, field, form, heading, shown, table, tick } from './ui.js';
import { bytes, count, plural, rate, when } from './format.js';
import { offer } from './rights.js';

const shownMax = 200; // rows of a table

// optional returns null for what does not exist.
async function optional(path) {
  const resp = await call('GET', 'admin/v1/' + path, { headers: { 'X-Cairn-None': '1' } });
  return resp.status === 204 ? null : resp.json();
}

const ended = (s) => s.phase === 'finished' || s.phase === 'canceled';
const versions = (c) => `${plural(c.versions, 'version')}, ${bytes(c.bytes)}`;
const copied = ({ listed, left }) => `${count(listed.versions - left.versions)} of ${plural(listed.versions, 'version')}, ${bytes(listed.bytes - left.bytes)} of ${bytes(listed.bytes)}`;
const step = (label, act, kind) => offer(button(label, act, { kind }), 'cairn:Import');

export async function page() {
  const [now, details, trouble] = [h('div'), h('div'), h('p', { class: 'problem' })];
  const el = h('div', { class: 'page' }, heading('Import', trouble), now, details);
  let report = null;
  let reportOf = '';
  // replace keeps the focus and the selection unless the text has changed.
  const replace = (box, ...parts) => {
    const next = h('div', null, parts);
    if (next.textContent !== box.textContent) fill(box, next);
  };
  const [state, steps] = [h('div'), h('div')];
  const draw = async () => {
    const s = await optional('import');
    fill(trouble);
    if (!s) {
      replace(now, empty('download', 'No import yet', 'Move buckets, objects and users here from MinIO or another S3 store. Clients keep their keys, and can switch right after the start.',
        step('Plan an import', () => plan(draw), 'main')));
      return;
    }
    const key = `${s.started} ${s.phase} ${s.problems}`;
    if (key !== reportOf) [report, reportOf] = [s.phase === 'blocked' || s.phase === 'finished' ? await optional('import/report') : null, key];
    replace(state, progress(s));
    replace(steps, nextSteps(s, draw));
    if (!now.contains(state)) fill(now, h('section', { class: 'card' }, state, steps));
    replace(details, report ? verified(report) : !ended(s) && buckets(s), report && problems(report.problems), notes(s.notes));
  };
  await draw();
  // Numbers that are no longer current must not look like a healthy state.
  every(2, el, () => draw().catch((err) => fill(trouble, `Can’t update this page: ${err.message}`)));
  return el;
}

function progress(s) {
  const kind = s.error || s.phase === 'blocked' ? 'bad' : { finished: 'good', canceled: 'warn' }[s.phase];
  const part = s.listed.versions ? 1 - Math.max(s.left.versions / s.listed.versions, s.left.bytes / (s.listed.bytes || 1)) : 0;
  return [
    h('div', { class: 'row spread' }, h('h2', null, `From ${s.endpoint} (${s.product})`), badge(s.error ? 'waiting' : s.phase, kind)),
    s.error ? h('p', { class: 'problem' }, `The import has been waiting since ${when(s.error_since)}: ${s.error}`) : null,
    !ended(s) && h('progress', { max: '1', value: part, aria: { label: 'Copied' } }),
    factList([
      ['Started', when(s.started)], s.ended && ['Ended', when(s.ended)], s.doing && ['Now', s.doing],
      s.phase !== 'preparing' && s.phase !== 'canceled' && ['Copied', copied(s)],
      !ended(s) && s.left.versions > 0 && ['Speed', `${rate(s.bytes_per_second)}, ${count(Math.round(s.versions_per_second))} versions/s`],
      !ended(s) && s.failed > 0 && ['Failed', `${plural(s.failed, 'version')}. cairn retries them.`],
      !ended(s) && ['New writes', !s.write_back ? 'stay in cairn only' : s.unsent ? `${count(s.unsent)} not in the old store yet` : 'the old store has all'],
    ]),
  ];
}

function nextSteps(s, draw) {
  const post = (path) => admin('POST', 'import/' + path).then(draw);
  const open = s.phase === 'running' || s.phase === 'blocked';
  const advice = {
    preparing: 'Do not switch clients yet: cairn is creating users and buckets.',
    running: s.switched ? 'Finish the import when you no longer need to go back to the old store.' : 'Point your clients at cairn now. Then confirm that they have switched.',
    finishing: 'cairn copies the rest and compares both stores.',
    blocked: 'The comparison found problems. Remove their causes and finish again, or accept them.',
    finished: 'cairn no longer uses the old store. Before you turn that off, check the report for buckets that were left out, and make a new metadata backup.',
  }[s.phase];
  const finish = () => dialog('Finish the import', (d) => form([
    h('p', null, 'cairn copies the rest and compares both stores. Then new writes no longer reach the old store, and the imported lifecycle rules begin to delete objects.'),
    s.phase === 'blocked' && [
      tick('Delete versions that were deleted in the old store', 'deleted', { help: 'Their copies in cairn are deleted permanently.' }),
      tick('Import late changes of the old store', 'late', { help: 'Writes and deletes from after the switch replace or hide objects in cairn.' }),
      tick('Accept the problems', 'accept', { help: 'Versions that could not be copied disappear from cairn, and stay only in the old store.' })],
  ], 'Finish', (v) => post(`finish?remove-deleted=${!!v.deleted}&merge-late=${!!v.late}&accept-problems=${!!v.accept}`), { dialog: d, kind: 'danger' }));
  return [advice && h('p', null, advice), h('div', { class: 'row' },
    open && (!s.switched || s.write_back_deferred) && step('Clients have switched', () => ask('Have all clients switched?',
      'Later changes in the old store appear only in the report.'
      + (s.write_back ? ' New writes then replace or delete objects in the old store.' : ''), 'Confirm', () => post('switched'), { kind: 'main' }), 'main'),
    open && step('Finish', finish, s.switched ? 'main' : ''),
    !ended(s) && s.phase !== 'canceling' && [
      step('Change settings', () => plan(draw, s)),
      step('Cancel the import', () => ask('Cancel the import?', 'Versions that were not copied yet disappear from cairn. Everything else stays in both stores.',
        'Cancel the import', () => post('cancel'), { word: 'cancel' }))],
    ended(s) && step('Plan another import', () => plan(draw)))];
}

// list returns a table with the first rows. total is their number, including those that the server has left out.
function list(caption, head, rows, cells, total = rows?.length) {
  if (!rows?.length) return null;
  const more = total - Math.min(rows.length, shownMax);
  return [table(caption, head, rows.slice(0, shownMax).map(cells)), more > 0 && h('p', { class: 'help' }, `And ${count(more)} more.`)];
}

const buckets = (s) => s.buckets?.length > 0 && card('Buckets', list('Buckets', ['Bucket', 'Listed', 'Copied'], s.buckets, (b) => [b.name, b.indexed ? 'completely' : 'partly', copied(b)]));

function notes(n) {
  const plain = Object.entries(n.imported || {}).map(([kind, number]) => `${kind}: ${count(number)}`).join(', ');
  return Boolean(plain || n.others?.length) && card('Users and settings', plain ? h('p', null, `Without differences (${plain})`) : null,
    list('Users and settings to check', ['Kind', 'Name', 'Outcome', 'Reason'], n.others,
      (x) => [badge(x.kind), shown(x.name), badge(x.outcome, x.outcome === 'skipped' ? 'bad' : 'warn'), x.why], n.others?.length + (n.omitted || 0)));
}

function problems(p) {
  const total = Object.values(p.by_kind || {}).reduce((a, b) => a + b, 0);
  return total > 0 && card(plural(total, 'problem'), list('Problems', ['Kind', 'Object', 'Version', 'Reason'], p.first,
    (x) => [badge(x.kind, 'bad'), shown(x.key ? `${x.bucket}/${x.key}` : x.bucket), x.version_id, x.why], total));
}

function verified(r) {
  const t = r.total;
  return card(`Report of ${when(r.time)}`, h('p', null, ['The IDs, ETags, sizes, tags and locks of all listed versions were compared.', ...r.limits || [], r.left_out || ''].join(' ')),
    factList([
      ['Verified by hash', versions(t.by_hash)],
      t.by_length.versions > 0 && ['Verified by length', `${versions(t.by_length)}: the old store has no hash of their data`],
      t.wrong_etag.versions > 0 && ['Wrong ETag', `${versions(t.wrong_etag)}: two reads returned the same data, which does not match its ETag`],
      t.not_copied.versions > 0 && ['Not copied', versions(t.not_copied)],
      ['Delete markers', count(t.delete_markers)], ['Changed in cairn since', count(t.changed_in_cairn)],
    ]),
    list('Verification by bucket', ['Bucket', 'By hash', 'By length', 'Wrong ETag', 'Not copied'], r.buckets,
      (b) => [b.name, ...[b.by_hash, b.by_length, b.wrong_etag, b.not_copied].map((c) => count(c.versions))]));
}

const optionsOf = (v) => JSON.stringify({
  site: { endpoint: v.endpoint.trim(), region: v.region.trim(), access_key: v.key.trim(), ca: v.ca.trim(), plaintext: !!v.plain },
  secret_key: v.secret.trim(), buckets: v.buckets.split(/[\s,]+/).filter(Boolean), no_users: !v.users, no_write_back: !v.back, reset_options: true,
});

// plan asks for the old store, and shows what an import would do before it starts. A running import is started again without a plan.
function plan(draw, running) {
  const stop = new AbortController();
  const listing = h('p', { class: 'quiet', role: 'status' });
  const start = (body) => admin('POST', 'import/start', body).then(draw);
  dialog(running ? 'Change settings' : 'Plan an import', (d) => form([
    running && h('p', null, 'These settings replace the present ones, including a bandwidth limit. Imported users stay.'),
    field('Endpoint', 'endpoint', { required: true, value: running?.endpoint || '', readonly: !!running, placeholder: 'https://minio.example.com:9000', help: 'The S3 address of the old store, as cairn’s servers reach it.' }),
    field('Access key', 'key', { required: true, help: 'Use the old store’s root key, so that cairn can read its users.' }),
    field('Secret key', 'secret', { type: 'password', required: true, autocomplete: 'new-password' }),
    field('Buckets', 'buckets', { value: running?.buckets?.map((b) => b.name).join(', ') || '', help: 'Names, separated by commas. Leave it empty for all buckets.' }),
    tick('Import users, groups, policies and access keys', 'users', { checked: !running }),
    tick('Also send new writes to the old store', 'back', { checked: running?.write_back ?? true, help: 'After the switch, so that you can go back.' }),
    tick('Allow an endpoint without TLS', 'plain', { checked: running?.endpoint.startsWith('http:'), help: 'Anyone on the network can then read the objects and the users’ secret keys.' }),
    h('details', null, h('summary', null, 'Region and certificate'), field('Region', 'region', { placeholder: 'us-east-1' }),
      field('Certificate authority', 'ca', { rows: 3, help: 'In PEM format. Leave it empty to trust the system’s authorities.' })),
    listing,
  ], running ? 'Save' : 'Show the plan', async (v) => {
    const body = optionsOf(v);
    if (running) return start(body);
    let found = null;
    fill(listing, 'Listing the old store…');
    await lines('POST', 'import/plan', (line) => {
      if (line.plan) found = line.plan; else fill(listing, `Listing the old store: ${versions(line.progress)} so far`);
    }, { body, signal: stop.signal }).finally(() => fill(listing));
    if (!found) throw new Error('The connection was lost. Try again.');
    dialog('Plan', (shownPlan) => form([
      h('p', null, `The import from the old store (${found.product}) includes ${plural(found.buckets?.length || 0, 'bucket')} with ${versions(found.total)}. Nothing was changed yet. ${found.left_out || ''}`),
      list('Buckets', ['Bucket', 'Versions', 'Size'], found.buckets, (b) => [b.name, count(b.versions), bytes(b.bytes)]), problems(found.problems), notes(found.notes),
    ], 'Start the import', () => start(body).then(() => d.close()), { dialog: shownPlan }), { wide: true });
    return true;
  }, { dialog: d }), { onclose: () => stop.abort() });
}
