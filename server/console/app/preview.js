// Previews of objects. The server sends them with one of a few types that can't run scripts in this page, whatever their stored type is.

import { h, fill } from './dom.js';
import { call, fileURL, query } from './api.js';
import { button } from './ui.js';

const byName = {
  png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg', gif: 'image/gif', webp: 'image/webp', avif: 'image/avif', bmp: 'image/bmp', ico: 'image/x-icon', svg: 'image/svg+xml',
  mp4: 'video/mp4', m4v: 'video/mp4', webm: 'video/webm', ogv: 'video/ogg', mov: 'video/quicktime', mp3: 'audio/mpeg', m4a: 'audio/mp4', ogg: 'audio/ogg', oga: 'audio/ogg', opus: 'audio/ogg', wav: 'audio/wav', flac: 'audio/flac',
  pdf: 'application/pdf',
};
const texts = /\.(txt|md|csv|tsv|log|json|jsonl|xml|ya?ml|toml|ini|conf|cfg|html?|css|m?js|ts|go|py|rb|rs|c|h|cpp|java|kt|sh|sql|env|lock|tex|srt|vtt|diff|patch)$/i;
const textMax = 256 << 10;

export function preview(bucket, key, type, size) {
  const ext = key.split('.').pop().toLowerCase();
  const known = Object.values(byName);
  const plain = type.split(';')[0].trim().toLowerCase();
  const show = known.includes(plain) ? plain : byName[ext];
  const box = h('figure', { class: 'preview' });
  if (size === 0) return null;
  if (show?.startsWith('image/')) {
    box.append(h('img', { src: fileURL(bucket, key, { show }), alt: `Preview of ${key.split('/').pop()}`, onerror: () => box.remove() }));
  } else if (show?.startsWith('video/')) {
    box.append(h('video', { src: fileURL(bucket, key, { show }), controls: true, preload: 'metadata', aria: { label: 'Video' } }));
  } else if (show?.startsWith('audio/')) {
    box.append(h('audio', { src: fileURL(bucket, key, { show }), controls: true, preload: 'metadata', aria: { label: 'Audio' } }));
  } else if (show === 'application/pdf') {
    box.append(button('Show PDF', () => fill(box, h('iframe', { src: fileURL(bucket, key, { show }), title: 'PDF' })), { small: true }));
  } else if (plain.startsWith('text/') || plain === 'application/json' || texts.test(key)) {
    const pre = h('pre', { tabindex: '0', aria: { label: 'Preview of the text' } }, '…');
    box.append(pre);
    begin(bucket, key, size).then((t) => fill(pre, new Text(t)), () => box.remove()); // a file is shown as it is, in a box of its own
  } else {
    return null;
  }
  return box;
}

// begin reads the first part of a text file.
async function begin(bucket, key, size) {
  const resp = await call('GET', 'file?' + query({ bucket, key, show: 'text/plain' }), { headers: { Range: 'bytes=0-' + (textMax - 1) } });
  const bytes = await resp.arrayBuffer();
  return new TextDecoder().decode(bytes) + (size > textMax ? '\n…' : '');
}
