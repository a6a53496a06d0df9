// Restoring deleted folders without the files that were deleted before them.

import { h } from './dom.js';
import { s3xml } from './api.js';
import { one, text } from './xml.js';
import { dialog, field, form } from './ui.js';
import { plural, when } from './format.js';
import { deletions } from './empty.js';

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
