// Incomplete multipart uploads: they take up space, but no list of files shows them.

import { h, fill } from './dom.js';
import { s3, s3xml } from './api.js';
import { all, text } from './xml.js';
import { ask, button, card, say, shown } from './ui.js';
import { ago, bytes, count } from './format.js';
import { can, offer } from './rights.js';

const listedMax = 50; // the size of each takes a request

async function sizeOf(at, uploadId, signal) {
  let sum = 0;
  for (let marker = '0'; marker;) {
    const doc = await s3xml('GET', { ...at, signal, none: true, ask: { uploadId, 'part-number-marker': marker } });
    if (!doc) return null; // it has ended meanwhile
    sum += all(doc, 'Part').reduce((n, p) => n + Number(text(p, 'Size')), 0);
    marker = text(doc, 'IsTruncated') === 'true' && text(doc, 'NextPartNumberMarker');
  }
  return sum;
}

// showIncomplete fills box with the uploads below a prefix, if the user can list them. changed is called after one was deleted.
export async function showIncomplete(box, bucket, prefix, changed, signal) {
  if (!await can('s3:ListBucketMultipartUploads', { bucket })) return;
  const doc = await s3xml('GET', { bucket, signal, ask: { uploads: '', prefix, 'encoding-type': 'url', 'max-uploads': listedMax } });
  const uploads = all(doc, 'Upload').map((u) => ({ at: { bucket, key: decodeURIComponent(text(u, 'Key').replace(/\+/g, ' ')) }, id: text(u, 'UploadId'), started: text(u, 'Initiated'), size: h('span') }));
  if (!uploads.length) return;
  const remove = (u) => ask('Delete this upload?', ['If a program is still uploading ', shown(u.at.key), ', it must start again. Existing files stay.'], 'Delete upload', async () => {
    await s3('DELETE', { ...u.at, ask: { uploadId: u.id } });
    say('Upload deleted');
    changed();
  });
  fill(box, card('Incomplete uploads', h('p', { class: 'quiet' }, 'These uploads are still running or were interrupted. A lifecycle rule can delete old ones automatically.'),
    h('ul', { class: 'plain-list' }, uploads.map((u) => h('li', null, h('div', null, h('strong', null, shown(u.at.key)), h('br'), h('small', { class: 'quiet' }, u.size, `started ${ago(u.started)}`)),
      offer(button('Delete upload', () => remove(u), { small: true, kind: 'danger' }), 's3:AbortMultipartUpload', u.at)))),
    text(doc, 'IsTruncated') === 'true' && h('p', { class: 'help' }, `These are the first ${count(listedMax)}.`)));
  for (const u of uploads) if (await can('s3:ListMultipartUploadParts', u.at)) fill(u.size, `${bytes(await sizeOf(u.at, u.id, signal))} · `);
}
