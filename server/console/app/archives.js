// Restoring archived files, which makes them readable for some days.

import { h, fill } from './dom.js';
import { s3, s3xml } from './api.js';
import { all, decode, text, x } from './xml.js';
import { dialog, field, form, say } from './ui.js';
import { plural } from './format.js';

const requestsAtOnce = 6;

export const isArchive = (storageClass) => storageClass === 'GLACIER' || storageClass === 'DEEP_ARCHIVE';

// archivedKeys yields lists of the archived files among items, and in all their folders and subfolders.
async function* archivedKeys(bucket, items) {
  yield items.filter((i) => !i.gone && isArchive(i.class)).map((i) => i.key);
  for (const { key } of items.filter((i) => i.folder)) {
    let token;
    do {
      const doc = await s3xml('GET', { bucket, ask: { 'list-type': 2, 'encoding-type': 'url', prefix: key, 'continuation-token': token } });
      yield all(doc, 'Contents').filter((c) => isArchive(text(c, 'StorageClass'))).map((c) => decode(text(c, 'Key')));
      token = text(doc, 'NextContinuationToken');
    } while (token);
  }
}

// restoreArchives opens the dialog that restores files and folders. Closing it sends no further requests.
export function restoreArchives(bucket, items, done) {
  const progress = h('p', { role: 'status' });
  dialog('Restore from the archive', (d) => form([
    items.some((i) => i.folder) && h('p', null, 'This includes all archived files in subfolders. Keep this dialog open until they are requested.'),
    field('Available for days', 'days', { type: 'number', required: true, value: '7', min: '1', max: '36500', help: 'The archived copy is kept.' }),
    field('Speed', 'tier', { value: 'Standard', options: [['Expedited', 'As fast as possible'], ['Standard', 'Within hours'], ['Bulk', 'Low priority']] }), progress,
  ], 'Restore', async (v) => {
    const body = x('RestoreRequest', x('Days', v.days), x('GlacierJobParameters', x('Tier', v.tier)));
    const requested = new Set();
    const failed = [];
    const request = (key) => s3('POST', { bucket, key, ask: { restore: '' }, body }).catch((err) => { if (err.code !== 'RestoreAlreadyInProgress') throw err; })
      .then(() => requested.add(key), (err) => failed.push(`${key}: ${err.message}`));
    const result = () => `Restoring ${plural(requested.size, 'file')} from the archive`;
    for await (const keys of archivedKeys(bucket, items)) {
      while (d.open && keys.length) {
        await Promise.all(keys.splice(0, requestsAtOnce).map(request));
        fill(progress, result());
      }
      if (!d.open) break;
    }
    done?.();
    if (failed.length) throw new Error(`${plural(failed.length, 'file')} could not be restored: ${failed[0]}`);
    say(requested.size ? result() : 'There are no archived files to restore');
  }, { dialog: d }));
}
