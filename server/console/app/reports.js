// Stored bytes, requests and traffic of one month, by day, account and bucket.

import { h } from './dom.js';
import { admin, call, query } from './api.js';
import { chart } from './chart.js';
import { button, card, oops, remark, shown, table } from './ui.js';
import { bytes, count, plural } from './format.js';
import { go, link } from './route.js';

const linesMax = 1000;
const date = (text, parts) => new Date(text).toLocaleDateString(undefined, { timeZone: 'UTC', ...parts });
const dayName = (text) => date(text, { month: 'short', day: 'numeric' });

// months returns the months that the store keeps, the newest first.
function months() {
  const now = new Date();
  return Array.from({ length: 14 }, (_, i) => new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() - i)).toISOString().slice(0, 7));
}

async function download(params) {
  const href = URL.createObjectURL(await (await call('GET', 'admin/v1/usage/csv?' + query(params))).blob());
  h('a', { href, download: `usage-${params.month}-by-${params.by}.csv` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

export async function page(at) {
  const report = await admin('GET', 'usage/report?' + query(at.params));
  const params = { ...at.params, month: report.month, by: report.by };
  const change = (more) => go('reports', '', { ...params, ...more });
  const days = report.days.map((d) => ({ ...d, at: d.day }));
  const points = days.length > 1 ? days : [...days, ...days]; // a line needs two
  const only = params.bucket || params.account;
  const title = h('div', null, h('h1', null, only ? ['Usage report of ', shown(only)] : 'Usage report'),
    remark(['Days are in UTC. The table has average sizes.', ...report.notes || []].join(' ')));
  const controls = h('div', { class: 'row report-controls' },
    h('select', { aria: { label: 'Month' }, onchange: (e) => change({ month: e.target.value }) },
      months().map((m) => h('option', { value: m, selected: m === report.month }, date(m, { year: 'numeric', month: 'long' })))),
    h('div', { class: 'segmented', role: 'group', aria: { label: 'List by' } }, [['account', 'Accounts'], ['bucket', 'Buckets'], ['day', 'Days']]
      .map(([by, name]) => h('button', { type: 'button', aria: { pressed: String(by === report.by) }, onclick: () => change({ by }) }, name))),
    button('Download CSV', () => download(params).catch(oops), { icon: 'download' }));
  return h('div', { class: 'page' },
    only && h('p', { class: 'up' }, h('a', { href: link('reports', '', { month: report.month }) }, 'Whole report')),
    h('div', { class: 'head' }, title, controls),
    h('div', { class: 'charts report-charts' },
      chart('Stored', points, [['Size', (d) => d.byte_days, 'a']], bytes, dayName),
      chart('Requests per day', points, [['Reads', (d) => d.reads, 'a'], ['Writes', (d) => d.writes, 'b']], count, dayName),
      chart('Traffic per day', points, [['Out', (d) => d.bytes_out, 'a'], ['In', (d) => d.bytes_in, 'b']], bytes, dayName)),
    list(report));
}

function list({ month, by, lines, total, days }) {
  const classes = Object.keys(total.class_byte_days || {});
  const named = (filter, name) => name && h('a', { href: link('reports', '', { month, ...filter }) }, shown(name));
  const cells = (l) => [
    l === total ? h('strong', null, 'Total') : l.day ? dayName(l.day) : named({ account: l.account }, l.account),
    ...by === 'bucket' ? [named({ bucket: l.bucket, by: 'day' }, l.bucket)] : [],
    count(l.reads), count(l.writes), bytes(l.bytes_in), bytes(l.bytes_out), bytes(l.average_bytes),
    ...classes.map((c) => bytes(Math.floor((l.class_byte_days?.[c] || 0) / (l.day ? 1 : days.length)))),
  ];
  const head = { account: ['Account'], bucket: ['Account', 'Bucket'], day: ['Day'] }[by];
  const sorted = by === 'day' ? lines : [...lines].sort((a, b) => b.byte_days - a.byte_days);
  return card('', table(`Usage by ${by}`, [...head, 'Reads', 'Writes', 'Uploaded', 'Downloaded', 'Stored', ...classes],
    [...sorted.slice(0, linesMax), total].map(cells)),
  lines.length > linesMax && h('p', { class: 'help' }, `The CSV file has ${plural(lines.length - linesMax, 'more line')}.`));
}
