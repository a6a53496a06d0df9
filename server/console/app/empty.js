// Deleting and restoring everything below a prefix. The dialog shows what will be deleted, then the progress, and then an undo button if the files can be restored.

import { h, fill } from './dom.js';
import { expired, lines, query, s3xml, stream } from './api.js';
import { one, text } from './xml.js';
import { button, dialog, field, form, remark, shown } from './ui.js';
import { bytes, count, plural, when } from './format.js';
import { allOf, can, inFolder, offer, restorePermission } from './rights.js';

// sweep runs one of the server's operations on everything below a prefix (see EmptyRequest in empty.go) and returns what was done. With file, prefix is the key of one file. If the session expires, it continues after a new sign-in.
export async function sweep(what, bucket, prefix, { since, onProgress, signal, file } = {}) {
  const byCopy = what === 'restore' && !await can('s3:DeleteObjectVersion', file ? { bucket, key: prefix } : inFolder(bucket, prefix));
  const sum = { done: 0, bytes: 0, failed: 0, why: '', since };
  for (;;) {
    let now = {};
    const add = () => { sum.done += now.done || 0; sum.bytes += now.bytes || 0; sum.failed += now.failed || 0; sum.why ||= now.why || ''; };
    try {
      await stream('POST', 'empty', (line) => { now = line; if (what === 'delete') sum.since ||= line.since; if (onProgress) onProgress(sum.done + line.done); }, { body: JSON.stringify({ bucket, prefix, what, since, by_copy: byCopy, one_file: file }), signal });
      add();
      return sum;
    } catch (err) {
      add();
      if (err.status !== 401) throw err;
      await expired();
    }
  }
}

// deletions returns the groups of files below a prefix that were deleted together, the latest first.
async function deletions(bucket, prefix, since) {
  let found = [];
  await stream('POST', 'empty', (line) => { found = line.deletions || []; }, { body: JSON.stringify({ bucket, prefix, what: 'deletions', since }) });
  return found;
}

// undoSince returns the time for a restore that undoes a sweep. The sweep's own time is some seconds early, because clocks differ.
export async function undoSince(bucket, prefix, { since, done }) {
  let files = 0;
  return (await deletions(bucket, prefix, since)).find((d) => (files += d.files) >= done)?.since || since;
}

// bucketTotals returns the totals of a bucket from its counters, or null if the user can't view them.
export async function bucketTotals(bucket) {
  const sum = { objects: 0, versions: 0, bytes: 0, uploads: 0, uploadBytes: 0 };
  if (!await can('cairn:GetUsage', { bucket })) return null;
  try {
    await lines('GET', 'usage?' + query({ bucket }), (line) => { for (const c of line.bucket?.classes || []) { sum.objects += c.objects; sum.versions += c.versions; sum.bytes += c.bytes; sum.uploads += c.uploads; sum.uploadBytes += c.upload_bytes; } });
    return sum;
  } catch (err) {
    if (err.status === 403) return null;
    throw err;
  }
}

// versioning returns the versioning state of a bucket: Enabled, Suspended or Off, and '' if the user can't view it.
export async function versioning(bucket) {
  if (!await can('s3:GetBucketVersioning', { bucket })) return '';
  return s3xml('GET', { bucket, ask: { versioning: '' } }).then((v) => text(v, 'Status') || 'Off', (err) => (err.status === 403 ? '' : Promise.reject(err)));
}

// emptyPermission is the action for can of emptying a bucket.
export const emptyPermission = (bucket) => allOf(['s3:DeleteObject', inFolder(bucket, '')], ['s3:ListBucket', { bucket }]);

// emptyBucket opens the dialog for emptying a bucket; done is called after each change.
export function emptyBucket(bucket, done, first) {
  const stop = new AbortController();
  dialog(`Empty ${bucket}`, (d) => {
    const body = h('div', null, remark('Calculating…'));
    const ofVersions = can(allOf(['s3:DeleteObjectVersion', inFolder(bucket, '')], ['s3:ListBucketVersions', { bucket }]));
    Promise.all([bucketTotals(bucket), versioning(bucket), ofVersions]).then(([sum, state, destroys]) => plan(body, d, { bucket, sum, kept: state === 'Enabled', destroys, done, first, stop }), (err) => fill(body, h('p', { class: 'problem' }, err.message)));
    return body;
  }, { onclose: () => stop.abort() });
}

function plan(body, d, of) {
  const { bucket, sum, kept, destroys, first } = of;
  const files = sum ? plural(sum.objects, 'file') : 'all files';
  const versions = sum ? plural(sum.versions, 'previous version') : 'all previous versions';
  const noUndo = 'You can’t undo this unless the bucket has history, which keeps the data until its period ends.';
  const texts = {
    delete: kept ? [`Deletes ${files}. The bucket keeps them as previous versions, so you can restore them.`, false] : [`Deletes ${files}. You may not be able to restore them.`, true],
    previous: [`Permanently deletes ${versions}, including deleted files. Current files stay. ${noUndo}`, true],
    all: [sum ? `Permanently deletes ${files} and ${versions}, ${bytes(sum.bytes)}. ${noUndo}` : `Permanently deletes all files and all previous versions. ${noUndo}`, true],
  };
  const options = [kept ? ['delete', 'Files, with a way to restore them'] : !destroys && ['delete', 'All files'], destroys && ['previous', 'Previous versions only'], destroys && ['all', 'Everything, permanently']].filter(Boolean);
  const said = h('p', { role: 'status' });
  const word = field(`To confirm, type “${bucket}”`, 'word', { autocapitalize: 'none', spellcheck: 'false' });
  const pick = (what) => {
    const [text, sure] = texts[what];
    fill(said, text);
    word.hidden = !sure;
  };
  const now = first || options[0][0];
  pick(now);
  fill(body, form([field('What to delete', 'what', { value: now, options, onchange: (e) => pick(e.target.value) }), said, word], 'Delete', async (v) => {
    if (!word.hidden && v.word.trim() !== bucket) throw new Error('To confirm, type the name of the bucket.');
    await run(body, d, of, v.what);
    return true;
  }, { dialog: d, kind: 'danger' }));
}

// run shows the progress of a sweep. undo is the result of the sweep that a restore undoes.
async function run(body, d, of, what, undo) {
  const { bucket, sum, kept, done, stop } = of;
  const total = sum && { delete: sum.objects, previous: sum.versions, all: sum.objects + sum.versions, restore: sum.objects }[what];
  const bar = h('progress', { max: '1', aria: { label: 'Progress' } });
  const line = h('p', null, 'Starting…');
  fill(body, line, bar, h('footer', null, button('Stop', () => d.close())));
  const onProgress = (n) => {
    const part = total ? `${count(n)} of about ${count(total)}` : count(n);
    fill(line, what === 'restore' ? `Restored ${part}` : `Deleted ${part}`);
    if (total) bar.value = Math.min(1, n / total);
  };
  try {
    const was = await sweep(what, bucket, '', { since: undo && await undoSince(bucket, '', undo), onProgress, signal: stop.signal });
    const result = what === 'restore' ? `Restored ${plural(was.done, 'file')}.` : `Deleted ${plural(was.done, what === 'delete' ? 'file' : 'version')}.`;
    fill(body, h('p', { role: 'status' }, result), was.failed > 0 && h('p', { class: 'problem' }, what === 'restore' ? `${plural(was.failed, 'file')} could not be restored:` : `${plural(was.failed, 'version')} could not be deleted:`, ' ', shown(was.why)),
      h('footer', null, what === 'delete' && kept && was.done > 0 && offer(button('Undo', () => run(body, d, of, 'restore', was), { icon: 'history' }), restorePermission(inFolder(bucket, ''))), button('Close', () => d.close(), { kind: 'main' })));
  } catch (err) {
    if (err.name !== 'AbortError') fill(body, h('p', { class: 'problem' }, err.message), h('footer', null, button('Close', () => d.close())));
  }
  done();
}

// Restoring deleted folders without the files that were deleted before them.

// isDeleted reports whether a folder has no current file. Listings of versions don't say that.
export async function isDeleted(bucket, prefix, signal) {
  let token;
  do {
    const doc = await s3xml('GET', { bucket, signal, ask: { 'list-type': 2, delimiter: '/', 'encoding-type': 'url', prefix, 'max-keys': 1, 'continuation-token': token } });
    if (one(doc, 'Contents') || one(doc, 'CommonPrefixes')) return false;
    token = text(doc, 'NextContinuationToken');
  } while (token);
  return true;
}

// chooseDeletions calls restore with a map from each folder to the time from which its files are restored. If a folder has several deletions, the user chooses first.
export async function chooseDeletions(bucket, folders, restore) {
  const lists = [];
  for (const folder of folders) lists.push(await deletions(bucket, folder));
  const since = (n) => new Map(folders.map((folder, i) => [folder, lists[i].slice(0, n).at(-1)?.since]));
  const files = (n) => lists.flatMap((l) => l.slice(0, n)).reduce((sum, d) => sum + d.files, 0);
  const most = Math.max(0, ...lists.map((l) => l.length));
  if (most <= 1) { await restore(since(1)); return; }
  const single = folders.length === 1 && lists[0];
  const options = [['1', `Only the ${plural(files(1), 'file')} deleted last`],
    ...(single || []).slice(1, -1).map((d, i) => [String(i + 2), `${plural(files(i + 2), 'file')} deleted since ${when(d.since)}`]),
    [String(most), `All ${plural(files(most), 'deleted file')}`]];
  dialog(single ? 'Restore folder' : 'Restore folders', (d) => form([
    h('p', null, `The last deletion removed ${plural(files(1), 'file')}`, single && ` on ${when(single[0].since)}`, `. ${plural(files(most) - files(1), 'other file was', 'other files were')} deleted earlier.`),
    field('What to restore', 'deletions', { value: '1', options }),
  ], 'Restore', (v) => restore(since(Number(v.deletions))), { dialog: d }));
}
