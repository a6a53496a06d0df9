// Requests, throughput, latency and errors of the last day.

import { h, fill } from './dom.js';
import { admin } from './api.js';
import { chart } from './chart.js';
import { badge, every, heading } from './ui.js';
import { bytes, count, ms, percent, rate } from './format.js';

const spans = [['1h', 'Hour', 60], ['6h', '6 hours', 360], ['24h', 'Day', 1440]];
let span = '1h';

export async function page() {
  const box = h('div', { class: 'charts' });
  const note = h('p', { class: 'quiet' });
  const pick = h('div', { class: 'segmented', role: 'group', aria: { label: 'Time range' } });
  const draw = async () => {
    const t = await admin('GET', 'traffic?span=' + span);
    fill(pick, spans.map(([name, title]) => h('button', { type: 'button', aria: { pressed: String(name === span) }, onclick: () => { span = name; draw(); } }, title)));
    const p = t.points;
    const step = t.step_seconds;
    const sum = (f) => p.reduce((n, x) => n + f(x), 0);
    const requests = sum((x) => x.requests);
    fill(note, requests ? `${count(requests)} requests, ${bytes(sum((x) => x.in))} in, ${bytes(sum((x) => x.out))} out` : 'No requests in this period.', (t.silent || []).length > 0 && [' ', badge(`no data from ${t.silent.join(', ')}`, 'warn')]);
    fill(box,
      chart('Requests per second', p, [['Requests', (x) => x.requests / step, 'a']], (v) => count(Math.round(v * 10) / 10)),
      chart('Throughput', p, [['In', (x) => x.in / step, 'a'], ['Out', (x) => x.out / step, 'b']], rate),
      chart('Latency', p, [['Median', (x) => x.p50, 'a'], ['99th percentile', (x) => x.p99, 'b']], ms),
      chart('Server errors', p, [['5xx responses', (x) => (x.requests ? x.failed / x.requests : 0), 'bad']], percent));
  };
  await draw();
  const el = h('div', { class: 'page' }, heading('Traffic', note, pick), box);
  every(30, el, draw);
  return el;
}
