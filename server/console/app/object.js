// One object: its preview, properties, versions, tags and locks.

import { h, fill, icon } from './dom.js';
import { call, fileURL, query, s3, s3xml } from './api.js';
import { all, decode, one, put, text, x } from './xml.js';
import { ask, badge, button, dialog, factList, field, form, menu, oops, panel, remark, say, shown, tabs, titled } from './ui.js';
import { Resource, changeForm, setting } from './changes.js';
import { bytes, when } from './format.js';
import { allOf, can, offer, restorePermission } from './rights.js';
import { share } from './share.js';
import { isArchive, restoreArchives } from './archives.js';
import { sweep } from './empty.js';

let tab = 'about';

// partsOf returns the tabs of an object that the user is allowed to view.
async function partsOf({ bucket, key }) {
  const [versioned, tagged, locked] = await Promise.all([can('s3:ListBucketVersions', { bucket, prefix: key }), can('s3:GetObjectTagging', { bucket, key }),
    can(allOf(['s3:GetBucketObjectLockConfiguration', { bucket }], ['s3:GetObjectRetention', { bucket, key }], ['s3:GetObjectLegalHold', { bucket, key }]))]);
  return [['about', 'About'], versioned && ['versions', 'Versions'], tagged && ['tags', 'Tags'], locked && ['lock', 'Lock']].filter(Boolean);
}

// afterDelete says whether deleted files can be restored. versioned is undefined if the user can't view that setting.
export function afterDelete(versioned) {
  if (versioned === undefined) return 'You may not be able to undo this.';
  return versioned ? 'You can restore deleted files: select “Show deleted”.' : 'This bucket keeps no previous versions, so you can’t undo this unless it has history.';
}

// details fills the side of the page. of has bucket, key, versioned, close() and changed().
export async function details(side, of) {
  const name = of.key.split('/').filter(Boolean).at(-1) || of.key;
  const body = h('div', { class: 'details-body' });
  const top = h('div', { class: 'row' });
  const [head, parts] = await Promise.all([s3('HEAD', { bucket: of.bucket, key: of.key }).then((r) => r.headers, (err) => err), partsOf(of)]);
  if (!parts.some(([p]) => p === tab)) tab = 'about';
  const gone = head.status === 404;
  const choose = (next) => { if (next === tab) return; tab = next; fill(bar, tabs('Object', parts, tab, choose)); load(); };
  const load = () => part(body, of).catch((err) => fill(body, panel(tab, h('p', { class: 'problem' }, reason(err)))));
  of.again = () => details(side, of);
  const bar = h('div', null, !gone && tabs('Object', parts, tab, choose));
  fill(side, h('header', null, h('h2', { tabindex: '-1' }, shown(name)), button('Close', of.close, { icon: 'close', only: true, kind: 'plain' })), top, bar, body);
  if (gone) {
    fill(top, h('p', { class: 'note' }, icon('trash'), of.versioned ? 'This object is deleted. You can restore a previous version.' : 'This object no longer exists.'));
    if (of.versioned) await versions(body, of).catch((err) => fill(body, h('p', { class: 'problem' }, reason(err))));
    return;
  }
  const at = { bucket: of.bucket, key: of.key };
  fill(top, offer(h('a', { class: 'button main', href: fileURL(of.bucket, of.key), download: true }, icon('download'), h('span', null, 'Download')), 's3:GetObject', at),
    offer(button('Share', () => share(of.bucket, of.key), { icon: 'link' }), 's3:GetObject', at),
    menu('More actions for this file', [
      { label: 'Rename or move', icon: 'copy', act: () => move(of), needs: [allOf(['s3:GetObject', at], ['s3:PutObject', at], ['s3:DeleteObject', at])] },
      archived(head) && { label: 'Restore from the archive', icon: 'history', act: () => restore(of), needs: ['s3:RestoreObject', at] },
      { label: 'Delete', icon: 'trash', bad: true, act: () => drop(of), needs: ['s3:DeleteObject', at] },
    ]));
  await load();
}

// reason returns the text of an error for users. Responses to HEAD have none.
const reason = (err) => ({ 403: 'You don’t have permission to view this.', 404: 'This no longer exists.' })[err.code ? 0 : err.status] || err.message;

function part(body, of) { return { about, versions, tags, lock }[tab](body, of); }

const thawing = (head) => /ongoing-request="true"/.test(head.get('x-amz-restore') || '');
const archived = (head) => !!head.get && isArchive(head.get('x-amz-storage-class')) && !/ongoing-request="false"/.test(head.get('x-amz-restore') || '');

async function about(body, of) {
  const head = (await s3('HEAD', { bucket: of.bucket, key: of.key })).headers;
  const size = Number(head.get('Content-Length'));
  const own = [...head].filter(([k]) => k.startsWith('x-amz-meta-')).map(([k, v]) => [k.slice(11), utf8(v)]);
  fill(body, archived(head) ? h('p', { class: 'note' }, icon('lock'), thawing(head) ? 'This object is being restored from the archive.' : 'This object is archived. Restore it to read it.', !thawing(head) && offer(button('Restore', () => restore(of), { small: true }), 's3:RestoreObject', { bucket: of.bucket, key: of.key }))
    : preview(of.bucket, of.key, head.get('Content-Type') || '', size),
  panel('about', factList([
    ['Name', shown(of.key)], ['Size', size >= 1024 ? `${bytes(size)} (${size.toLocaleString()} bytes)` : bytes(size)], ['Last modified', when(head.get('Last-Modified'))], ['Type', head.get('Content-Type')],
    ['Storage class', head.get('x-amz-storage-class') || 'STANDARD'], ['ETag', h('code', null, (head.get('ETag') || '').replaceAll('"', ''))], ['Version', of.versioned && h('code', null, head.get('x-amz-version-id'))],
    ['Encryption', head.get('x-amz-server-side-encryption')], ['Expires', head.get('x-amz-expiration') && rule(head.get('x-amz-expiration'))], ...own,
  ]), offer(button('Change type and metadata', () => metadata(of).catch(oops), { small: true, icon: 'settings' }), 's3:PutObject', { bucket: of.bucket, key: of.key })));
}

const rule = (v) => { const m = /expiry-date="([^"]+)", rule-id="([^"]*)"/.exec(v); return m ? `${when(m[1])} (${decodeURIComponent(m[2])})` : v; };

// utf8 decodes a header as UTF-8, because browsers decode it as Latin-1.
function utf8(v) {
  try { return new TextDecoder('utf-8', { fatal: true }).decode(Uint8Array.from(v, (c) => c.charCodeAt(0))); } catch { return v; }
}

// pairs is a control for names with values. Whatever they contain, each stays in its own field. Its value is JSON.
function pairs(legend, name, list, most, what) {
  const value = h('input', { type: 'hidden', name });
  const rows = h('div');
  const write = () => { value.value = JSON.stringify([...rows.children].map((r) => [...r.querySelectorAll('input')].map((i) => i.value)).filter(([k, v]) => k || v)); };
  const row = ([k, v]) => {
    const r = h('div', { class: 'pair' }, h('input', { value: k, placeholder: what, aria: { label: what }, autocapitalize: 'none', spellcheck: 'false' }), h('input', { value: v, placeholder: 'Value', aria: { label: k ? `Value of ${k}` : 'Value of the new entry' } }),
      button(k ? `Remove ${k}` : 'Remove the new entry', () => { r.remove(); write(); value.dispatchEvent(new Event('input', { bubbles: true })); }, { icon: 'close', only: true, kind: 'plain' }));
    return r;
  };
  rows.addEventListener('input', write);
  fill(rows, list.map(row));
  write();
  return h('fieldset', null, h('legend', null, legend), value, rows, button('Add', () => {
    if (rows.children.length >= most) { say(`Up to ${most} are possible`, { bad: true }); return; }
    rows.append(row(['', '']));
    rows.lastChild.querySelector('input').focus();
  }, { small: true, icon: 'plus' }));
}

// entries returns the names and values in a control of pairs. what is the word for one of them in errors.
function entries(json, what) {
  const list = JSON.parse(json);
  const names = list.map(([k]) => k);
  if (names.includes('')) throw new Error(`Enter a name for each ${what}.`);
  const twice = names.find((k, i) => names.indexOf(k) !== i);
  if (twice) throw new Error(`The name “${twice}” appears twice.`);
  return list;
}

const headers = [['Content-Type', 'Content type'], ['Cache-Control', 'Cache control'], ['Content-Disposition', 'Content disposition'], ['Content-Encoding', 'Content encoding'], ['Content-Language', 'Content language'], ['Expires', 'Expires'],
  ['X-Amz-Website-Redirect-Location', 'Website redirect']];

// attributes are the headers and metadata of an object. S3 can change them only by copying the object, so the server copies everything else with them.
const attributes = (of) => new Resource(async () => {
  const doc = await (await call('GET', 'object?' + query({ bucket: of.bucket, key: of.key }))).json();
  return { source: doc.mark, doc, before: structuredClone(doc) };
}, async ({ doc, before }) => {
  const changed = (now, old) => Object.fromEntries([...new Set([...Object.keys(now), ...Object.keys(old)])].filter((k) => now[k] !== old[k]).map((k) => [k, now[k] ?? null]));
  await call('PUT', 'object?' + query({ bucket: of.bucket, key: of.key }), { body: JSON.stringify({ mark: doc.mark, headers: changed(doc.headers, before.headers), metadata: changed(doc.metadata, before.metadata) }) });
});

async function metadata(of) {
  const resource = attributes(of);
  const now = await resource.load();
  const input = ([name, label]) => field(label, name, { value: now.headers[name] });
  dialog('Type and metadata', (d) => changeForm('object', resource, [
    input(headers[0]), pairs('Metadata', 'metadata', Object.entries(now.metadata).sort(), 50, 'Name'),
    h('details', { open: headers.slice(1).some(([n]) => now.headers[n]) }, h('summary', null, 'Other headers'), headers.slice(1).map(input)),
  ], {
    ...Object.fromEntries(headers.map(([name]) => [name, (doc, v) => { doc.headers[name] = v.trim(); }])),
    metadata: (doc, v) => {
      const list = entries(v, 'metadata entry').map(([k, value]) => [k.trim().toLowerCase(), value]);
      const bad = list.find(([k]) => !/^[a-z0-9_.-]+$/.test(k));
      if (bad) throw new Error(`“${bad[0]}” is not a valid name. Use letters, digits, hyphens, dots and underscores.`);
      doc.metadata = Object.fromEntries(list);
    },
  }, { dialog: d, done: async () => { of.changed(); await of.again(); } }));
}

const copy = (what) => call('POST', 'copy', { body: JSON.stringify(what) });

function move(of) {
  const name = of.key.split('/').at(-1);
  dialog('Rename or move', (d) => form([field('New name', 'to', { value: of.key, required: true, help: 'Use slashes for folders. End with a slash to move the file to that folder under its current name.' })], 'Move', async (v) => {
    const to = v.to.endsWith('/') && name ? v.to + name : v.to;
    if (to === of.key) return;
    await copy({ bucket: of.bucket, key: of.key, to, move: true }).catch((err) => { throw err.status === 412 ? new Error(`The name “${to}” is already in use.`) : err; });
    say(`Moved to ${to}`);
    of.close();
    of.changed();
  }, { dialog: d }));
}

function drop(of) {
  ask('Delete this object?', afterDelete(of.versioned), 'Delete', async () => {
    await s3('DELETE', { bucket: of.bucket, key: of.key });
    say('Deleted');
    of.close();
    of.changed();
  });
}

// restore is only offered for an archived object, and both archive classes are restored alike.
const restore = (of) => restoreArchives(of.bucket, [{ key: of.key, class: 'GLACIER' }], () => { of.changed(); of.again(); });

async function versions(body, of) {
  const doc = await s3xml('GET', { bucket: of.bucket, ask: { versions: '', prefix: of.key, 'encoding-type': 'url' } });
  const list = [...all(doc, 'Version'), ...all(doc, 'DeleteMarker')].filter((v) => decode(text(v, 'Key')) === of.key)
    .sort((a, b) => new Date(text(b, 'LastModified')) - new Date(text(a, 'LastModified')) || (text(b, 'IsLatest') === 'true') - (text(a, 'IsLatest') === 'true'));
  const at = { bucket: of.bucket, key: of.key };
  const undelete = async () => { const was = await sweep('restore', of.bucket, of.key, { file: true }); if (was.failed) throw new Error(was.why); };
  const act = async (fn, done) => { try { await fn(); say(done); of.changed(); await of.again(); } catch (err) { oops(err); } };
  fill(body, panel('versions', list.length < 2 && remark(of.versioned !== false ? 'This object has one version.' : 'This bucket does not keep previous versions. You can enable versioning in its settings.'), h('ol', { class: 'versions' }, list.map((v) => {
    const id = text(v, 'VersionId');
    const gone = v.localName === 'DeleteMarker';
    const latest = text(v, 'IsLatest') === 'true';
    return h('li', null, titled([h('strong', null, when(text(v, 'LastModified'))), ' ', latest && badge('current', 'good'), gone && badge('deleted', 'bad')], gone ? 'delete marker' : `${bytes(Number(text(v, 'Size')))} · ${text(v, 'StorageClass')}`),
    h('div', { class: 'row' }, gone && latest && offer(button('Restore', () => act(undelete, 'Object restored'), { small: true }), restorePermission(at)),
      !gone && offer(h('a', { class: 'button plain only small', href: fileURL(of.bucket, of.key, { version: id }), download: true, title: 'Download this version', aria: { label: 'Download this version' } }, icon('download')), 's3:GetObjectVersion', at),
      !gone && !latest && offer(button('Restore this version', () => act(() => copy({ bucket: of.bucket, key: of.key, version: id, to: of.key }), 'Version restored'), { icon: 'history', only: true, small: true, kind: 'plain' }), allOf(['s3:GetObjectVersion', at], ['s3:PutObject', at])),
      offer(button('Delete this version permanently', () => ask('Delete this version permanently?', 'You can’t undo this unless the bucket has history, which keeps the data until its period ends.', 'Delete', () => act(() => s3('DELETE', { bucket: of.bucket, key: of.key, ask: { versionId: id } }), 'Deleted')), { icon: 'trash', only: true, small: true, kind: 'plain' }), 's3:DeleteObjectVersion', at)));
  }))));
}

async function tags(body, of) {
  const resource = setting({ bucket: of.bucket, key: of.key }, 'tagging', 'Tagging');
  const doc = await resource.load();
  fill(body, panel('tags', changeForm('tags', resource, [pairs('Tags', 'tags', all(doc, 'TagSet/Tag').map((t) => [one(t, 'Key').textContent, one(t, 'Value').textContent]), 10, 'Key')], {
    tags: (_, v) => { const list = entries(v, 'tag'); return list.length ? String(x('Tagging', x('TagSet', list.map(([k, value]) => x('Tag', x('Key', k), x('Value', value)))))) : ''; },
  }, { saved: 'Tags saved' })));
}

const modes = [['GOVERNANCE', 'Governance: users with special permission can delete it'], ['COMPLIANCE', 'Compliance: no one can delete it before the date']];

async function lock(body, of) {
  if (!await s3xml('GET', { bucket: of.bucket, ask: { 'object-lock': '' }, none: true })) {
    fill(body, panel('lock', remark('This bucket does not have object lock.')));
    return;
  }
  const at = { bucket: of.bucket, key: of.key };
  const retention = setting(at, 'retention', 'Retention');
  const hold = setting(at, 'legal-hold', 'LegalHold');
  const [kept, held] = await Promise.all([retention.load(), hold.load()]);
  const until = one(kept, 'RetainUntilDate')?.textContent;
  const on = one(held, 'Status')?.textContent === 'ON';
  const again = () => lock(body, of);
  fill(body, panel('lock', factList([['Protected until', until ? `${when(until)} (${text(kept, 'Mode').toLowerCase()})` : 'not protected'], ['Legal hold', on ? 'on' : 'off']]),
    offer(button(on ? 'Remove legal hold' : 'Set legal hold', () => hold.change((doc) => put(doc, 'Status', on ? 'OFF' : 'ON')).then(again).catch(oops), { small: true }), ...hold.needs),
    offer(changeForm('retention', retention, [field('Protect until', 'until', { type: 'date', required: true, value: until?.slice(0, 10) || '' }), field('Mode', 'mode', { value: one(kept, 'Mode')?.textContent || 'GOVERNANCE', options: modes })], {
      until: (doc, v, controls) => {
        if (!one(doc, 'Mode')) put(doc, 'Mode', controls.mode.value);
        put(doc, 'RetainUntilDate', new Date(v).toISOString());
      },
      mode: (doc, v) => put(doc, 'Mode', v),
    }, { label: 'Protect', saved: 'Object protected', done: again }), ...retention.needs)));
}

// Previews of objects. The server sends them with one of a few types that can't run scripts in this page, whatever their stored type is.

const byName = {
  png: 'image/png', jpg: 'image/jpeg', jpeg: 'image/jpeg', gif: 'image/gif', webp: 'image/webp', avif: 'image/avif', bmp: 'image/bmp', ico: 'image/x-icon', svg: 'image/svg+xml',
  mp4: 'video/mp4', m4v: 'video/mp4', webm: 'video/webm', ogv: 'video/ogg', mov: 'video/quicktime', mp3: 'audio/mpeg', m4a: 'audio/mp4', ogg: 'audio/ogg', oga: 'audio/ogg', opus: 'audio/ogg', wav: 'audio/wav', flac: 'audio/flac',
  pdf: 'application/pdf',
};
const texts = /\.(txt|md|csv|tsv|log|json|jsonl|xml|ya?ml|toml|ini|conf|cfg|html?|css|m?js|ts|go|py|rb|rs|c|h|cpp|java|kt|sh|sql|env|lock|tex|srt|vtt|diff|patch)$/i;
const textMax = 256 << 10;

function preview(bucket, key, type, size) {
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
