// The events of a bucket that go to event targets.

import { h, fill } from './dom.js';
import { admin } from './api.js';
import { all, one, parse, put, x } from './xml.js';
import { ask, button, card, dialog, empty, field, oops, remark, say, shown, tick } from './ui.js';
import { changeForm, setting } from './changes.js';
import { can, offer } from './rights.js';
import { count, span } from './format.js';
import { link } from './route.js';

const kinds = [['s3:ObjectCreated:*', 'created or overwritten'], ['s3:ObjectRemoved:*', 'deleted'], ['s3:ObjectTagging:*', 'tagged'], ['s3:ObjectRestore:*', 'restored from the archive'], ['s3:LifecycleExpiration:*', 'deleted by a lifecycle rule'], ['s3:LifecycleTransition', 'moved by a lifecycle rule'], ['s3:Replication:*', 'not replicated, or replicated late']];
const destinations = ['Queue', 'Topic', 'CloudFunction'];
const arnOf = (r) => destinations.map((n) => one(r, n)).find(Boolean);
const targetOf = (r) => arnOf(r).textContent.split(':').at(-1);
const rulesOf = (doc) => [...doc.documentElement.children].filter(arnOf);

export async function notifications(bucket) {
  const resource = setting({ bucket }, 'notification', 'NotificationConfiguration');
  const box = h('div');
  const may = (b) => offer(b, ...resource.needs);
  const draw = async () => {
    const doc = await resource.load();
    const rules = rulesOf(doc);
    const events = await can('cairn:GetEvents') ? await admin('GET', 'events/status').catch(() => null) : null;
    const edit = (i) => change(resource, doc, i, draw).catch(oops);
    fill(box, rules.length === 0 ? empty('events', 'No event rules', 'Event rules notify other programs when objects in this bucket are created, changed or deleted.', may(button('Create rule', () => edit(0), { kind: 'main', icon: 'plus' })))
      : card('Event rules', h('ul', { class: 'plain-list' }, rules.map((r, i) => h('li', null, h('div', null, h('strong', null, shown(one(r, 'Id')?.textContent || `Rule ${i + 1}`)), ' to ', h('a', { href: link('events') }, targetOf(r)), h('br'),
        h('small', { class: 'quiet' }, all(r, 'Event').map((e) => e.textContent).join(', '), all(r, 'Filter/S3Key/FilterRule').map((f) => ` · ${one(f, 'Name').textContent.toLowerCase()} ${one(f, 'Value').textContent}`)), queue(events, targetOf(r))),
      h('div', { class: 'row' }, offer(button('Send test event', () => test(targetOf(r)), { small: true }), 'cairn:TestEventTarget'), may(button('Change', () => edit(i), { small: true })), may(button('Delete', () => remove(resource, i, draw), { small: true, kind: 'danger' })))))),
      may(button('Create rule', () => edit(rules.length), { icon: 'plus', small: true }))));
  };
  await draw();
  return box;
}

// queue describes the deliveries to a target, for users who can view them.
function queue(events, name) {
  const l = events && (events.targets || []).find((t) => t.target === name);
  if (!l) return '';
  const failing = (events.workers || []).find((w) => w.target === name && w.error);
  return [h('br'), h('small', { class: failing ? 'problem' : 'quiet' }, l.queued ? `${count(l.queued)} pending, the oldest for ${span(l.oldest_seconds)}` : 'nothing pending', ` · ${count(l.delivered)} delivered`, failing && `: ${failing.error}`)];
}

export async function test(name) {
  try { await admin('POST', 'events/targets/' + encodeURIComponent(name) + '/test'); say(`Test event delivered to ${name}`); } catch (err) { if (err.status !== 403) oops(err); }
}

function remove(resource, i, done) {
  ask('Delete this rule?', 'Its target no longer receives events of this bucket.', 'Delete rule', async () => {
    await resource.change((doc) => rulesOf(doc)[i].remove());
    say('Rule deleted');
    await done();
  });
}

function newName(doc) {
  const names = rulesOf(doc).map((r) => one(r, 'Id')?.textContent);
  for (let n = names.length + 1; ; n++) if (!names.includes('rule-' + n)) return 'rule-' + n;
}

async function change(resource, doc, i, done) {
  const targets = await admin('GET', 'events/targets').catch(() => null) || []; // users without permission to list them enter the name
  const isNew = !rulesOf(doc)[i];
  const r = rulesOf(doc)[i] || parse(String(x('QueueConfiguration', x('Id', newName(doc)), x('Queue', 'arn:aws:sqs:us-east-1:000000000000:' + (targets[0]?.name || '')), kinds.slice(0, 2).map(([k]) => x('Event', k))))).documentElement;
  const rule = (now) => {
    if (!rulesOf(now)[i]) now.documentElement.append(now.importNode(r, true));
    return rulesOf(now)[i];
  };
  const names = targets.map((t) => [t.name, `${t.name} (${t.kind})`]);
  if (!isNew && !targets.some((t) => t.name === targetOf(r))) names.push([targetOf(r), targetOf(r)]);
  const events = all(r, 'Event').map((e) => e.textContent);
  const filters = (at) => all(at, 'Filter/S3Key/FilterRule');
  const filter = (at, name) => filters(at).find((f) => one(f, 'Name').textContent.toLowerCase() === name);
  const setFilter = (name) => (now, v) => {
    const at = rule(now);
    const had = filter(at, name);
    if (had && v) { put(had, 'Value', v); return; }
    had?.remove();
    if (v) {
      put(at, 'Filter/S3Key/New', '');
      const added = one(at, 'Filter/S3Key/New');
      added.replaceWith(now.importNode(parse(String(x('FilterRule', x('Name', name), x('Value', v)))).documentElement, true));
    } else if (!filters(at).length) {
      one(at, 'Filter')?.remove();
    }
  };
  const setEvent = (k) => (now, v) => {
    const at = rule(now);
    if (!v) all(at, 'Event').find((e) => e.textContent === k)?.remove();
    else arnOf(at).after(now.importNode(parse(String(x('Event', k))).documentElement, true));
  };
  const other = events.filter((e) => !kinds.some(([k]) => k === e));
  dialog(isNew ? 'Create rule' : 'Change rule', (d) => changeForm('event-rule', resource, [
    field('Name', 'id', { value: one(r, 'Id')?.textContent || '', required: true }),
    names.length ? field('Event target', 'target', { value: targetOf(r), options: names }) : field('Event target', 'target', { value: targetOf(r), required: true, help: 'Create event targets on the Events page.' }),
    h('fieldset', null, h('legend', null, 'Notify when objects are'), kinds.map(([k, label]) => tick(label, k, { checked: events.includes(k) })), other.length > 0 && remark(`Also: ${other.join(', ')}`)),
    h('div', { class: 'fields' }, field('Name begins with', 'prefix', { value: one(filter(r, 'prefix') || r, 'Value')?.textContent || '' }), field('Name ends with', 'suffix', { placeholder: '.jpg', value: one(filter(r, 'suffix') || r, 'Value')?.textContent || '' })),
  ], {
    id: (now, v) => put(rule(now), 'Id', v),
    target: (now, v) => { const arn = arnOf(rule(now)); arn.textContent = arn.textContent.replace(/[^:]*$/, () => v); },
    prefix: setFilter('prefix'), suffix: setFilter('suffix'), ...Object.fromEntries(kinds.map(([k]) => [k, setEvent(k)])),
  }, {
    dialog: d, label: isNew ? 'Create rule' : 'Save', isNew, done: async () => {
      await done();
      if (isNew) await test(targetOf(rulesOf(await resource.load())[i]));
    },
    check: (next) => {
      if (isNew) rule(next.doc);
      if (!all(rulesOf(next.doc)[i], 'Event').length) throw new Error('Select at least one kind of event.');
      return true;
    },
  }));
}
