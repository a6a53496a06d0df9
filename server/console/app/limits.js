// Quotas and rate limits of buckets, accounts, users and roles.

import { h, fill } from './dom.js';
import { admin, query } from './api.js';
import { button, dialog, empty, field, form, heading, oops, remark, shown, table } from './ui.js';
import { changeForm, Resource } from './changes.js';
import { bytes, count, plural } from './format.js';
import { describe, readLimits, usedPart } from './quotas.js';
import { offer } from './rights.js';

const kinds = { bucket: 'Bucket', account: 'Account', user: 'User', role: 'Role' };
const rowsMax = 1000;

// Each limit has a name, a label, a format, and the kinds that can have it. The server reads and checks the values.
const quotas = [
  ['size', 'Size', bytes, 'bucket account'], ['objects', 'Files and versions', count, 'bucket account'],
  ['bucket-size', 'Default size per bucket', bytes, 'account'], ['bucket-objects', 'Default files per bucket', count, 'account'],
  ['buckets', 'Buckets', count, 'account'],
];
const rates = [
  ['read-requests', 'Reads per second', count], ['write-requests', 'Writes per second', count],
  ['read-bytes', 'Download per second', bytes], ['write-bytes', 'Upload per second', bytes],
];

const fullest = (l) => Math.max(usedPart(l, 'size'), usedPart(l, 'objects'));
const subjectOf = (l) => (l.kind === 'bucket' ? { bucket: l.name } : { account: l.account, [l.kind]: l.name });

export async function page() {
  const el = h('div', { class: 'page' });
  const draw = async () => {
    const all = (await readLimits({})).sort((a, b) => (a.kind !== 'account') - (b.kind !== 'account') || fullest(b) - fullest(a));
    const row = (l) => [
      [shown(l.name), h('br'), h('small', { class: 'quiet' }, kinds[l.kind], l.kind !== 'account' && ` in account ${l.account}`)],
      [describe(l, quotas), (l.notes || []).map((note) => h('small', { class: 'quiet' }, note, ' '))], describe(l, rates),
      offer(button('Edit', () => edit(subjectOf(l), draw).catch(oops), { small: true }), 'cairn:ChangeLimits'),
    ];
    fill(el, heading('Limits', remark('Quotas include previous versions and incomplete uploads.'),
      offer(button('Set limits', () => choose(draw), { kind: 'main', icon: 'plus' }), 'cairn:ChangeLimits')),
    all.length === 0 ? empty('limits', 'No limits', 'Limit how much a team stores, and how fast it sends requests.')
      : table('Limits', ['Name', 'Quotas', 'Rate limits', h('span', { class: 'off-screen' }, 'Actions')], all.slice(0, rowsMax).map(row)),
    all.length > rowsMax && h('p', { class: 'help' }, plural(all.length - rowsMax, 'more is not listed.', 'more are not listed.')));
  };
  await draw();
  return el;
}

const choose = (draw) => dialog('Set limits', (d) => form([
  field('For', 'kind', { options: Object.entries(kinds), value: 'bucket' }),
  field('Name', 'name', { required: true, help: 'For a user or role of a particular account, enter account/name.' }),
], 'Continue', async ({ kind, name }) => {
  const [last, account] = name.trim().split('/').reverse();
  if (!last) throw new Error('Enter a name.');
  await edit({ ...(account && { account }), [kind]: last }, draw);
}, { dialog: d }));

// exactSize returns a size without rounding.
function exactSize(n) {
  const units = [['TB', 1e12], ['TiB', 2 ** 40], ['GB', 1e9], ['GiB', 2 ** 30], ['MB', 1e6], ['MiB', 2 ** 20], ['KB', 1e3], ['KiB', 2 ** 10], ['B', 1]];
  const [unit, size] = units.find(([, each]) => n % each === 0);
  return `${n / size} ${unit}`;
}

async function edit(subject, draw) {
  const resource = new Resource(async () => {
    const [now] = await readLimits(subject);
    return { source: JSON.stringify(now.limits), doc: { now, changes: {} } };
  }, ({ doc }) => admin('POST', 'limits?' + query({ ...subject, ...doc.changes })));
  const { now } = await resource.load();
  const group = (limits) => h('div', { class: 'two-columns' }, limits.filter((l) => !l[3] || l[3].includes(now.kind))
    .map(([name, label, format]) => field(label, name, {
      value: now.limits[name] ? (format === bytes ? exactSize : String)(now.limits[name]) : '',
      placeholder: now.inherited?.[name] ? `Default: ${format(now.inherited[name])}` : 'No limit',
    })));
  const setters = [...quotas, ...rates].map(([name]) => [name, (doc, value) => { doc.changes[name] = value.trim() || 'none'; }]);
  dialog(`Limits of ${now.kind} ${now.name}`, (d) => changeForm('limits', resource, [
    group(quotas), group(rates), h('p', { class: 'help' }, 'Enter sizes like 500 GB or 1.5 TiB. Clear a field to remove its limit.'),
  ], Object.fromEntries(setters), { dialog: d, done: draw }));
}
