// Open and resolved alarms, and who is notified.

import { h, fill, icon } from './dom.js';
import { admin } from './api.js';
import { button, card, dialog, empty, every, field, heading, menu, oops, remark, say, tick, titled } from './ui.js';
import { changeForm, Resource } from './changes.js';
import { ago, count, when } from './format.js';
import { link } from './route.js';
import { can, offer } from './rights.js';

const look = () => admin('GET', 'alarms');

// watch keeps the number of open alarms next to the name of the page in the navigation.
export function watch(bubble) {
  const draw = async () => {
    const open = ((await look()).alarms || []).filter((a) => !a.acknowledged && !a.ended);
    bubble.hidden = open.length === 0;
    fill(bubble, count(open.length), h('span', { class: 'off-screen' }, ' open'));
  };
  can('cairn:GetAlarms').then((yes) => yes && draw().then(() => every(30, bubble, draw))).catch(() => {}); // the page itself shows the error
}

const act = async (id, what, body, told) => {
  try { await admin('POST', 'alarms/' + what + '?id=' + encodeURIComponent(id), body && JSON.stringify(body)); say(told); } catch (err) { oops(err); }
};

export async function page() {
  const box = h('div');
  const el = h('div', { class: 'page narrow' }, box);
  let last = '';
  const draw = async () => {
    const now = await look();
    if (JSON.stringify(now) === last || el.querySelector(':popover-open')) return;
    last = JSON.stringify(now);
    const open = (now.alarms || []).filter((a) => !a.ended);
    const over = (now.alarms || []).filter((a) => a.ended);
    fill(box, heading('Alarms', remark(now.targets && now.targets.length ? `Notifications go to ${now.targets.join(', ')}` : 'No notifications are sent. Select an event target.'),
      offer(button('Notifications', () => settings(draw).catch(oops), { icon: 'settings' }), 'cairn:ChangeAlarms')),
    open.length === 0 ? empty('check', 'No alarms', 'cairn monitors drives, free space, fault tolerance, certificates, clocks and event targets.') : h('ul', { class: 'alarms' }, open.map((a) => row(a, draw))),
    over.length > 0 && card('Resolved', h('ul', { class: 'plain-list' }, over.map((a) => h('li', null, titled(a.title, `${when(a.since)} to ${when(a.ended)}`))))));
  };
  await draw();
  every(10, el, draw);
  return el;
}

const pauses = [[1, 'Pause for an hour', 'Notifications paused for an hour'], [24, 'Pause for a day', 'Notifications paused for a day'], [168, 'Pause for a week', 'Notifications paused for a week']];

function row(a, draw) {
  const quiet = a.silenced_until && new Date(a.silenced_until) > new Date();
  const then = (p) => p.then(draw).catch(oops);
  return h('li', { class: 'alarm ' + (a.severity === 'critical' ? 'bad' : 'warn') }, icon('alarm'), h('div', null, h('h2', null, a.title), h('p', null, a.text),
    h('small', { class: 'quiet' }, `started ${ago(a.since)}`, a.acknowledged && ` · acknowledged by ${a.acknowledged}`, quiet && ` · notifications paused until ${when(a.silenced_until)}`)),
  h('div', { class: 'row' }, !a.acknowledged && offer(button('Acknowledge', () => then(act(a.id, 'acknowledge', null, 'Alarm acknowledged')), { small: true }), 'cairn:AcknowledgeAlarms'),
    offer(menu('Pause notifications', pauses.map(([hours, label, told]) => ({ label, act: () => then(act(a.id, 'silence', { hours }, told)) }))), 'cairn:AcknowledgeAlarms')));
}

const configuration = () => new Resource(async () => {
  const { targets, room_days, generation } = await look();
  return { source: JSON.stringify([targets, room_days, generation]), doc: { targets: targets || [], room_days, generation } };
}, ({ doc }) => admin('PUT', 'alarms', JSON.stringify(doc)));

async function settings(draw) {
  const resource = configuration();
  const [now, targets] = await Promise.all([resource.load(), admin('GET', 'events/targets').then((all) => all || [])]);
  dialog('Alarm notifications', (d) => changeForm('alarms', resource, [
    targets.length === 0 ? h('p', null, 'There are no event targets yet. Create one on the ', h('a', { href: link('events'), onclick: () => d.close() }, 'Events'), ' page, for example a webhook or an email address.')
      : h('fieldset', null, h('legend', null, 'Notify these event targets'), targets.map((t) => tick(t.name, 'to-' + t.name, { checked: now.targets.includes(t.name), help: t.kind }))),
    field('Warn when the store will be full within days', 'days', { type: 'number', min: '1', max: '365', required: true, value: String(now.room_days) }),
  ], {
    days: (doc, v) => { doc.room_days = Number(v); },
    ...Object.fromEntries(targets.map((t) => ['to-' + t.name, (doc, on) => { doc.targets = on ? [...doc.targets, t.name] : doc.targets.filter((n) => n !== t.name); }])),
  }, { dialog: d, done: draw }));
}
