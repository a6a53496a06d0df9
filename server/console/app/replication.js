// Replication: how far each destination of each bucket is behind, and the registered sites.

import { h, fill } from './dom.js';
import { admin } from './api.js';
import { badge, button, card, empty, every, oops, say, shown } from './ui.js';
import { bytes, count, ms, plural, rate, span, when } from './format.js';
import { allOf, can, offer } from './rights.js';
import { link } from './route.js';
import { addSite, receive, removeSite, replicate, stopReplication } from './replicationsetup.js';

const shownMax = 200; // destinations

export async function page() {
  const [destinations, sites, actions] = [h('div'), h('div', { class: 'below' }), h('div', { class: 'row' })];
  const summary = h('p', { class: 'quiet' });
  const el = h('div', { class: 'page' }, h('div', { class: 'head' }, h('div', null, h('h1', null, 'Replication'), summary), actions), destinations, sites);
  let last = '';
  const draw = async () => {
    const all = await admin('GET', 'replication');
    const cards = all.sort((a, b) => rank(a) - rank(b)).slice(0, shownMax).map((r) => destination(r, draw));
    const troubled = all.filter((r) => stateOf(r)[1] === 'bad').length;
    fill(summary, plural(all.length, 'destination'), troubled > 0 && ` · ${count(troubled)} with problems`);
    const text = cards.map((c) => c.textContent).join();
    if (text === last && destinations.firstChild) return; // keeps the focus and the selection
    last = text;
    fill(destinations, all.length === 0 ? empty('copy', 'No bucket is replicated', 'Replication keeps a copy of a bucket at another site. Add the other store as a site, then choose the bucket.') : cards,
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

function destination(r, draw) {
  const changes = r.pending + r.failed;
  const failures = r.failures || [];
  const facts = [
    ['Lag', span(r.lag_seconds) + (r.threshold_minutes ? ` (threshold: ${span(60 * r.threshold_minutes)})` : '')],
    ['Pending', changes ? `${plural(changes, 'change')}, ${bytes(r.pending_bytes)}` : 'nothing queued'],
    r.walking && ['Searching', `for versions that are not queued: ${count(r.examined)} examined`],
    ['Complete until', r.complete_until ? when(r.complete_until) : 'not known yet'],
    ['Sent', `${plural(r.sent, 'change')}, ${bytes(r.sent_bytes)}`],
  ];
  return h('section', { class: 'card' },
    h('div', { class: 'row spread' }, h('h2', null, h('a', { href: link('b', r.bucket) }, r.bucket), ` to ${r.site}/${r.remote_bucket}`), badge(...stateOf(r))),
    r.error && h('p', { class: 'problem' }, `Nothing can be sent${r.error_since ? ' since ' + when(r.error_since) : ''}: ${r.error}`),
    h('dl', { class: 'facts' }, facts.filter(Boolean).map(([name, value]) => [h('dt', null, name), h('dd', null, value)])),
    r.failed > 0 && h('p', { class: 'problem' }, `${plural(r.failed, 'change has', 'changes have')} failed. cairn keeps retrying.`, failures.length < r.failed && ` These are the first ${count(failures.length)}:`),
    failures.length > 0 && h('ul', { class: 'plain-list' }, failures.map((f) => h('li', null, h('div', null, h('strong', null, shown(f.key)), h('br'), f.error, h('br'),
      h('small', { class: 'quiet' }, `changed ${when(f.changed)} · ${plural(f.attempts, 'attempt')}`))))),
    !r.write_back && offer(button('Stop replication…', () => stopReplication(r, draw), { small: true }), 's3:PutReplicationConfiguration', { bucket: r.bucket }));
}

function siteList(sites, draw) {
  return sites.length > 0 && card('Sites', h('ul', { class: 'plain-list' }, sites.map((s) => h('li', null,
    h('div', null, h('strong', null, s.name), ' ', badge(s.kind), ' ', s.endpoint.startsWith('http:') && badge('no TLS', 'warn'), h('br'),
      h('small', { class: 'quiet' }, s.endpoint, s.bytes_per_second > 0 && ` · at most ${rate(s.bytes_per_second)}`, s.rejects?.length > 0 && ` · rejects ${s.rejects.join(', ')}`)),
    h('div', { class: 'row' }, offer(button(`Test ${s.name}`, () => test(s.name).catch(oops), { small: true }), 'cairn:TestSite'),
      offer(button(`Remove ${s.name}`, () => removeSite(s.name, draw), { small: true, kind: 'danger' }), 'cairn:ChangeSites'))))));
}

async function test(name) {
  const found = await admin('POST', `sites/${encodeURIComponent(name)}/test`);
  say([`${name} responded in ${ms(found.round_trip_seconds)}`, ...found.notes || []].join('. '), { bad: found.notes?.length > 0 });
}
