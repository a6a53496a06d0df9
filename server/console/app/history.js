// The past of a folder: its changes over time, its files at a chosen time, and the restore to that time. Every request goes to the admin API, which authorizes and audits it.

import { h, fill, icon } from './dom.js';
import { admin, call, query, scan } from './api.js';
import { badge, button, card, dialog, every, field, form, oops, remark, shown, table, tick } from './ui.js';
import { ago, bytes, count, exactTime, plural, span } from './format.js';
import { link } from './route.js';
import { offer } from './rights.js';
import { chart } from './chart.js';

const series = [['Created', (p) => p.created, ''], ['Overwritten', (p) => p.overwritten, 'b'], ['Deleted', (p) => p.deleted + p.versions_deleted, 'bad']];
const periods = [600, 3600, 86400, 7 * 86400, 30 * 86400, 365 * 86400];

const iso = (t) => new Date(t).toISOString();
const changed = (counts) => counts.reverted + counts.recreated + counts.removed;
const warnings = (result) => [...result.gaps ?? [], ...result.warnings ?? []].map((text) => h('p', { class: 'state warn' }, text));
const notes = (list, kind) => list?.map((n) => h('div', { class: kind }, h('p', null, h('strong', null, plural(n.keys, 'file')), ': ', n.text,
  n.examples?.map((key) => h('small', { class: 'remark' }, shown(key))), n.keys > n.examples?.length && '…')));
const target = (r) => h('p', null, h('strong', null, shown(r.bucket + '/' + (r.key || r.prefix || ''))), ' as of ', exactTime(r.at), h('small', { class: 'remark' }, iso(r.at), ' · ', ago(r.at)));

// load fills box with the result of make. It aborts the previous load, whose late result would belong to another choice.
async function load(box, make) {
  box.stop?.abort();
  const { signal } = box.stop = new AbortController();
  fill(box, remark('Loading…'));
  const onProgress = (p) => (box.isConnected ? fill(box, remark(`${plural(p.keys, 'file')} checked…`)) : box.stop.abort());
  const content = await make({ signal, onProgress }).catch((err) => h('p', { class: 'problem', role: 'alert' }, err.message));
  if (!signal.aborted) fill(box, content);
}

// confirmRestore shows the plan of a restore, and starts exactly that restore if the user confirms it.
function confirmRestore({ bucket, prefix, key, at }, onStarted, keepPublic = false) {
  const box = h('div');
  const d = dialog('Restore plan', () => [target({ bucket, prefix, key, at }), tick('Keep public ACLs', 'public', { checked: keepPublic, onchange: (e) => showPlan(e.target.checked) }), box], { wide: true });
  const showPlan = (keep) => load(box, async (options) => {
    const request = query({ bucket, prefix, key, at, 'keep-public': keep });
    const plan = await scan('bucket/restore/plan?' + request, 'plan', options);
    return [warnings(plan), notes(plan.notes, 'state warn'), notes(plan.changes),
      h('p', { role: 'status' }, `This changes ${count(changed(plan))} of ${plural(plan.examined, 'file')}, and copies ${bytes(plan.copied_bytes)}.`, plan.expires && ` The first version that it needs leaves the history ${ago(plan.expires)}.`),
      plan.old_dates && remark('Files keep their old dates, so caches can miss the change.'),
      plan.refusal ? h('p', { class: 'problem', role: 'alert' }, `It cannot begin, because ${plan.refusal}.`) : offer(form(h('p', null, 'Good changes after that time are reverted too. Another restore can undo this one, unless noted above.'), 'Restore',
        async () => onStarted(await admin('POST', `bucket/restore?${request}&bucket-id=${plan.bucket_id}`)), { dialog: d, kind: 'danger' }), 'cairn:RestoreBucket', { bucket })];
  });
  showPlan(keepPublic);
}

// restoreStatus shows the running or latest restore of a bucket in box, and returns the function that shows a new one.
async function restoreStatus(box, bucket, onEnded) {
  const progress = h('div', { role: 'status' });
  let job;
  const show = (now) => {
    const before = job;
    const running = now.state === 'running';
    job = now;
    fill(progress, h('p', null, `Changed ${count(changed(job))} of ${plural(job.examined, 'file')} checked.`), h('p', { class: 'problem' }, job.error), warnings(job), notes(job.notes, 'state warn'));
    if (job.state === before?.state && job.started === before.started) return; // the button keeps the focus
    const noted = (kind) => job.notes?.find((n) => n.kind === kind)?.keys;
    const final = noted('undo-impossible') === changed(job);
    fill(box, card(running ? 'Restoring…' : job.state === 'canceled' ? 'Restore canceled' : job.failed + job.skipped || job.gaps || noted('older-versions') ? 'Restore incomplete' : 'Restore finished', target(job), progress,
      remark(running ? 'The restore continues without this page. If you cancel it, restored files stay restored.' : final ? 'It cannot be undone.' : `To undo it, restore to ${exactTime(job.started)} (${iso(job.started)}).`),
      (running || !final) && offer(running ? button('Cancel restore', () => admin('POST', 'bucket/restore/cancel?' + query({ bucket })).then(show, oops))
        : button('Undo…', () => confirmRestore({ ...job, at: job.started }, onStarted, true)), 'cairn:RestoreBucket', { bucket })));
    if (before && !running) onEnded();
  };
  const onStarted = (now) => {
    show(now);
    setTimeout(() => box.focus()); // after the dialog has closed
  };
  const refresh = async () => {
    const resp = await call('GET', 'admin/v1/bucket/restore?' + query({ bucket }), { headers: { 'X-Cairn-None': '1' } });
    if (resp.status === 200) show(await resp.json());
  };
  await refresh();
  every(1, box, () => job?.state === 'running' && refresh().catch((err) => fill(progress, h('p', { class: 'problem' }, err.message))));
  return onStarted;
}

export async function page({ name: bucket, params }) {
  const prefix = params.p || '';
  let at = params.at || '';
  let seconds = Number(params.period) || 86400;
  let graph;
  const [status, changes, files] = [h('div', { tabindex: '-1' }), h('div'), h('div')];
  const address = (p) => link('history', bucket, { p, at, period: seconds });
  const folderLink = (p, name) => h('a', { class: 'with-icon', href: address(p) }, icon('folder'), shown(name));
  const time = field(`Time (${Intl.DateTimeFormat().resolvedOptions().timeZone})`, 'at', { type: 'datetime-local', step: '0.001', required: true });

  const showChanges = (since = Date.now() - seconds * 1000, until) => load(changes, async (options) => {
    const result = await scan('bucket/changes?' + query({ bucket, prefix, since: iso(since), until: until && iso(until) }), 'changes', options);
    const zoom = () => {
      const middle = Date.parse(at || result.suggested || result.until);
      showChanges(middle - result.step_seconds * 3000, middle + result.step_seconds * 3000);
    };
    graph = chart(`Changes per ${span(result.step_seconds)}`, result.intervals.map((p) => ({ ...p, at: p.start })), series, count, exactTime, (p) => pick(p.before || Date.parse(p.start) - 1));
    graph.mark(at);
    graph.append(remark('Select an interval in the chart or table to go to the time before its first overwrite or delete.'),
      h('div', { class: 'row' }, result.suggested && button('Before the first large burst', () => pick(result.suggested)), result.step_seconds > 1 && button('Zoom in', zoom), until && button('Zoom out', () => showChanges())));
    return [warnings(result), graph];
  });

  const showFiles = (after) => load(files, async () => {
    const past = await admin('GET', 'bucket/past?' + query({ bucket, prefix, at, after, limit: 200 }));
    const rows = [...past.folders.map((p) => [folderLink(p, p.slice(prefix.length)), '', '', '', '']), ...past.objects.map(({ key, size, modified, now }) => {
      const name = key.slice(prefix.length) || '(this folder)';
      return [shown(name), bytes(size), exactTime(modified), badge(now, now === 'unchanged' ? '' : 'bad'),
        now !== 'unchanged' && button(`Restore ${name}`, () => confirmRestore({ bucket, key, at }, onStarted), { icon: 'history', only: true, small: true })];
    })];
    return [h('div', { class: 'head below' }, target({ bucket, prefix, at }), button(prefix ? 'Restore folder…' : 'Restore bucket…', () => confirmRestore({ bucket, prefix, at }, onStarted), { kind: 'main' })),
      warnings(past), prefix && folderLink(prefix.replace(/[^/]*\/?$/, ''), 'Parent folder'),
      rows.length ? table('Files', ['Name', 'Size', 'Changed', 'Now', 'Restore'], rows) : !past.next && h('p', null, 'No files'),
      past.next && button('Next page', () => showFiles(past.next))];
  });

  // pick changes the address without opening the page again, which would scan all keys for the chart.
  const pick = (t) => {
    const date = new Date(t);
    at = iso(date);
    time.lastChild.value = iso(date - date.getTimezoneOffset() * 60000).slice(0, -1);
    if (files.isConnected) history.replaceState(null, '', address(prefix));
    graph?.mark(at);
    showFiles();
  };

  const onStarted = await restoreStatus(status, bucket, () => at && showFiles());
  if (at) pick(at);
  if (params.key) { // a deleted file was chosen in the list of files
    history.replaceState(null, '', address(prefix));
    setTimeout(() => confirmRestore({ bucket, key: params.key, at }, onStarted)); // after the page has taken the focus
  }
  showChanges();
  return h('div', { class: 'page history' }, h('div', { class: 'head' }, h('div', null, h('p', { class: 'quiet up' }, h('a', { href: link('b', bucket, { p: prefix }) }, icon('back'), shown(bucket + '/' + prefix))), h('h1', null, 'History')),
    field('Show the last', 'period', { value: seconds, options: periods.map((s) => [s, span(s)]), onchange: (e) => { seconds = e.target.value; showChanges(); } })),
  status, changes, card('Files at an earlier time', form(time, 'Show files', (v) => pick(v.at), { kind: '' }), files));
}
