// Event targets: where events and alarms are delivered.

import { h, fill } from './dom.js';
import { admin, query } from './api.js';
import { ask, badge, button, dialog, empty, every, field, form, heading, remark, say, tick } from './ui.js';
import { count, plural, span } from './format.js';
import { offer } from './rights.js';
import { test } from './notifications.js';

export async function page() {
  const box = h('div');
  const el = h('div', { class: 'page' }, box);
  let last = '';
  const draw = async () => {
    const [targets, state] = await Promise.all([admin('GET', 'events/targets'), admin('GET', 'events/status')]);
    if (JSON.stringify([targets, state.targets]) === last) return;
    last = JSON.stringify([targets, state.targets]);
    const load = new Map((state.targets || []).map((t) => [t.target, t]));
    const failing = new Map((state.workers || []).filter((w) => w.error).map((w) => [w.target, w.error]));
    fill(box, heading('Events', remark(`${plural(state.kept, 'event')} stored`), targets?.length > 0 && offer(button('Create target', () => add(draw), { kind: 'main', icon: 'plus' }), 'cairn:ChangeEventTargets')),
      !targets || targets.length === 0 ? empty('events', 'No event targets', 'An event target receives events of buckets and alarms: a webhook, email, Kafka, NATS and others.', offer(button('Create target', () => add(draw), { kind: 'main', icon: 'plus' }), 'cairn:ChangeEventTargets'))
        : h('ul', { class: 'cards' }, targets.map((t) => {
          const l = load.get(t.name) || {};
          return h('li', { class: 'card' }, h('div', { class: 'row spread' }, h('h2', null, t.name), badge(t.kind)),
            h('p', null, failing.has(t.name) ? badge('failing', 'bad') : badge('working', 'good'), ' ', l.queued ? `${count(l.queued)} pending, the oldest for ${span(l.oldest_seconds)}` : 'nothing pending'),
            failing.has(t.name) && h('p', { class: 'problem' }, failing.get(t.name)),
            remark(`${count(l.delivered)} delivered`, l.dead > 0 && ` · ${count(l.dead)} rejected`, l.dropped > 0 && ` · ${count(l.dropped)} dropped`),
            h('div', { class: 'row' }, offer(button('Send test event', () => test(t.name), { small: true }), 'cairn:TestEventTarget'), offer(button('Delete', () => ask(`Delete ${t.name}?`, 'cairn stops sending events there.', 'Delete', async () => {
              await admin('DELETE', 'events/targets/' + encodeURIComponent(t.name));
              say(`${t.name} deleted`);
              await draw();
            }), { small: true, kind: 'danger' }), 'cairn:ChangeEventTargets')));
        })));
  };
  await draw();
  every(10, el, draw);
  return el;
}

function add(done) {
  const rest = h('div');
  const common = { webhook: [['url', 'URL', 'https://hooks.example.com/s3']], mail: [['server', 'SMTP server', 'smtp.example.com:587'], ['from', 'From', 'cairn@example.com'], ['to', 'To', 'ops@example.com'], ['user', 'User', '']] };
  const secrets = { webhook: [['secret', 'Secret for request signatures']], mail: [['password', 'Password']] };
  const draw = (kind) => fill(rest, (common[kind] || []).map(([n, label, p]) => field(label, 's:' + n, { placeholder: p })), (secrets[kind] || []).map(([n, label]) => field(`${label} (optional)`, 'x:' + n, { type: 'password', autocomplete: 'new-password' })),
    !common[kind] && field('Settings', 'more', { rows: 6, help: `One per line, as name=value. “cairn events target kinds ${kind}” lists them. Set secrets on the command line.` }));
  draw('webhook');
  dialog('Create target', (d) => form([
    field('Name', 'name', { required: true, pattern: '[A-Za-z0-9._\\-]+', help: 'Letters, digits, dots, hyphens and underscores.' }),
    field('Kind', 'kind', { value: 'webhook', options: ['webhook', 'mail', 'kafka', 'nats', 'amqp', 'redis', 'mqtt', 'postgres', 'sqs', 'sns', 'lambda', 'log'].map((k) => [k, k]), onchange: (e) => draw(e.target.value) }),
    rest, tick('Send a test message first', 'test', { checked: true }),
  ], 'Create target', async (v) => {
    const spec = { name: v.name, kind: v.kind, settings: {}, secrets: {} };
    for (const [k, value] of Object.entries(v)) {
      if (k.startsWith('s:') && value) spec.settings[k.slice(2)] = value;
      if (k.startsWith('x:') && value) spec.secrets[k.slice(2)] = value;
    }
    for (const line of (v.more || '').split('\n').filter((l) => l.trim())) {
      if (!line.includes('=')) throw new Error(`Write each setting as name=value. This line has no “=”: ${line}`);
      spec.settings[line.slice(0, line.indexOf('=')).trim()] = line.slice(line.indexOf('=') + 1).trim();
    }
    await admin('PUT', 'events/targets', JSON.stringify(spec));
    if (v.test) {
      await admin('POST', 'events/targets/' + encodeURIComponent(v.name) + '/test').catch(async (err) => {
        await admin('DELETE', 'events/targets/' + encodeURIComponent(v.name) + '?' + query({ force: true }));
        throw err;
      });
    }
    say(`Created ${v.name}`);
    await done();
  }, { dialog: d }));
}
