// The files and folders of a bucket, loaded in pages while the user scrolls, or the results of a search.

import { h, fill, icon } from './dom.js';
import { admin, call, expired, fileURL, query, s3, s3xml, stream, zipURL } from './api.js';
import { all, decode, text, x } from './xml.js';
import { Rows, fitted, fittedAround } from './rows.js';
import { ask, button, dialog, empty, field, form, menu, oops, say, shown } from './ui.js';
import { ago, bytes, count, plural, when } from './format.js';
import { go, link } from './route.js';
import { add, dropped, onUploaded } from './uploads.js';
import { afterDelete, details } from './object.js';
import { isArchive, restoreArchives } from './archives.js';
import { quotasOf } from './quotas.js';
import { allLinks, share } from './share.js';
import { chooseDeletions, emptyBucket, emptyPermission, isDeleted, sweep, undoSince, versioning } from './empty.js';
import { can, inFolder, offer, restorePermission } from './rights.js';

// The first page is small, so that a bucket opens fast, whatever its size. Rows requests the next ones.
const pageFirst = 200, pageNext = 1000;

// Sorting by date or size needs all entries of a folder. It stops loading them after this number.
const sortedMost = 50000;

const types = [['', 'Any type'], ['image', 'Images'], ['video', 'Videos'], ['audio', 'Audio'], ['document', 'Documents'], ['archive', 'Archives']];
const times = [['', 'Any time'], ['newer=1', 'Last 24 hours'], ['newer=7', 'Last 7 days'], ['newer=30', 'Last 30 days'], ['older=30', 'Over 1 month ago'], ['older=365', 'Over 1 year ago']];
const orders = { name: (a, b) => (a.key < b.key ? -1 : 1), size: (a, b) => (a.size || 0) - (b.size || 0), changed: (a, b) => (a.changed || '') < (b.changed || '') ? -1 : 1 };

const pictures = /\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i;

// Browser is the page of one bucket.
class Browser {
  constructor(bucket) {
    this.bucket = bucket;
    this.chosen = new Map();
    this.checks = Promise.resolve();
    this.known = versioning(bucket).then((state) => { if (state) this.versioned = state === 'Enabled'; }); // undefined if the user can't view it; loaded in parallel with the first listing
    this.rows = new Rows({ height: 40, label: 'Objects', draw: (item, i) => this.checkDeleted(item, i, this.row(item)), more: () => this.more().catch(oops) });
    this.crumbs = h('h1', { class: 'crumbs' });
    this.note = h('p', { class: 'quiet', role: 'status' });
    this.side = h('aside', { class: 'details', hidden: true, aria: { label: 'Details' }, onkeydown: (e) => e.key === 'Escape' && !this.side.querySelector(':popover-open') && this.look('') });
    this.find = h('input', { type: 'search', placeholder: 'Search', maxlength: '255', aria: { label: 'Search names in this folder and its subfolders' } });
    let wait;
    this.find.addEventListener('input', () => { clearTimeout(wait); wait = setTimeout(() => this.load().catch(oops), 300); });
    const filter = (label, options) => h('select', { class: 'filter', aria: { label }, onchange: () => this.load().catch(oops) }, options.map(([value, title]) => h('option', { value }, title)));
    this.type = filter('Type', types);
    this.time = filter('Changed', times);
    this.order = { by: 'name', down: false };
    this.deleted = h('input', { type: 'checkbox', onchange: () => this.load().catch(oops) });
    this.bar = h('div', { class: 'chosen', hidden: true, role: 'region', aria: { label: 'Selection' } });
    this.tools = h('div', { class: 'tools' }, h('label', { class: 'search' }, icon('search'), this.find), this.type, this.time,
      this.showDeleted = h('label', { class: 'tick inline' }, this.deleted, h('span', null, 'Show deleted')), this.bar);
    this.seeking = h('div', { class: 'row seeking', hidden: true }, this.where = h('span', { class: 'quiet' }), button('Stop search', () => this.stop.abort(), { small: true }));
    this.files = h('input', { type: 'file', multiple: true, hidden: true, aria: { label: 'Files to upload' }, onchange: (e) => this.upload([...e.target.files].map((f) => [f.name, f]), e.target) });
    this.folder = h('input', { type: 'file', webkitdirectory: true, hidden: true, aria: { label: 'Folder to upload' }, onchange: (e) => this.upload([...e.target.files].map((f) => [f.webkitRelativePath || f.name, f]), e.target) });
    this.el = h('div', { class: 'page browser' }, h('div', { class: 'main-part' },
      h('div', { class: 'head' }, h('div', null, this.crumbs, this.note, this.quota = h('small', { class: 'remark' })), h('div', { class: 'row' },
        this.uploads = [button('Upload files', () => this.files.click(), { kind: 'main', icon: 'upload' }), button('Upload folder', () => this.folder.click(), { icon: 'folder' })],
        this.actions = h('span'))),
      this.tools, this.hint = h('p', { class: 'quiet hint', role: 'status' }), this.seeking, this.files, this.folder,
      this.head = h('div', { class: 'row-head', role: 'group', aria: { label: 'Sort by' } }, h('span'), ...[['name', 'Name', ''], ['size', 'Size', 'num'], ['changed', 'Changed', 'wide-only']].map(([by, title, kind]) =>
        h('button', { type: 'button', class: kind, data: { by }, aria: { pressed: String(by === 'name') }, onclick: () => this.sortBy(by) }, title)), h('span')),
      this.rows.el, this.nothing = h('div', { class: 'nothing', hidden: true }), this.unmatched = h('div', { class: 'nothing', hidden: true }), h('div', { class: 'drop-sign', aria: { hidden: 'true' } }, icon('upload'), 'Drop to upload here')), this.side);
    this.dropping();
    const off = onUploaded((bucket, key) => {
      if (!this.el.isConnected) { off(); return; }
      if (bucket === this.bucket && key.startsWith(this.prefix) && !this.soon && !this.finds) this.soon = setTimeout(() => { this.soon = null; this.load(true).catch(oops); }, 600);
    });
  }

  dropping() {
    let depth = 0;
    this.el.addEventListener('dragenter', (e) => { if (!this.uploads[0].hidden && e.dataTransfer.types.includes('Files')) { depth++; this.el.classList.add('dropping'); } });
    this.el.addEventListener('dragleave', () => { if (--depth <= 0) { depth = 0; this.el.classList.remove('dropping'); } });
    this.el.addEventListener('dragover', (e) => e.preventDefault());
    this.el.addEventListener('drop', async (e) => {
      e.preventDefault();
      depth = 0;
      this.el.classList.remove('dropping');
      if (this.uploads[0].hidden) { say('You don’t have permission to upload files to this folder.', { bad: true }); return; }
      try { this.upload(await dropped(e.dataTransfer)); } catch (err) { oops(err); }
    });
  }

  upload(files, input) {
    if (files.length) add(this.bucket, this.prefix, files, { replace: this.versioned });
    if (input) input.value = '';
  }

  async open(prefix, object) {
    if (prefix !== this.prefix) {
      this.prefix = prefix;
      this.find.value = this.type.value = this.time.value = '';
      this.chosen.clear();
      this.path();
      this.offers();
      await this.load();
    }
    const opens = object !== this.object;
    this.object = object;
    if (object) {
      if (opens && !this.side.contains(document.activeElement)) this.opener = document.activeElement;
      await this.known;
      this.side.hidden = false;
      await details(this.side, { bucket: this.bucket, key: object, versioned: this.versioned, close: () => this.look(''), changed: () => this.load(true) });
      if (opens) this.side.querySelector('h2').focus();
    } else {
      if (this.side.contains(document.activeElement)) this.opener?.focus();
      this.side.hidden = true;
      fill(this.side);
    }
  }

  // offers shows the actions that the user is allowed to perform in the folder.
  offers() {
    const { bucket, prefix } = this;
    const here = inFolder(bucket, prefix);
    const reload = () => this.load().catch(oops);
    for (const b of this.uploads) offer(b, 's3:PutObject', here);
    offer(this.showDeleted, 's3:ListBucketVersions', { bucket, prefix });
    fill(this.nothing, empty('folder', 'This folder is empty', offer(h('span', null, 'Upload files, or drop files and folders here.'), 's3:PutObject', here)));
    fill(this.actions, menu('More', [
      { label: 'New folder…', icon: 'plus', act: () => this.newFolder(), needs: ['s3:PutObject', here] },
      { label: 'Refresh', icon: 'refresh', act: reload },
      { label: 'Download folder (ZIP)', icon: 'download', act: () => this.save(zipURL(bucket, prefix)), needs: ['s3:GetObject', here] },
      { label: 'Share folder…', icon: 'link', act: () => share(bucket, prefix, true), needs: ['s3:GetObject', here] },
      { label: 'Share links…', icon: 'link', act: allLinks },
      { label: 'Storage usage', icon: 'usage', act: () => go('usage', bucket, prefix && { p: prefix }) },
      { label: 'History and restore', icon: 'history', act: () => go('history', bucket, prefix && { p: prefix }), needs: ['cairn:ListBucketHistory', { bucket }] },
      { label: 'Restore archived files…', icon: 'history', act: () => restoreArchives(bucket, [{ key: prefix, folder: true }]), needs: ['s3:RestoreObject', here] },
      { label: 'Bucket settings', icon: 'settings', act: () => go('settings', bucket), needs: ['s3:GetLifecycleConfiguration', { bucket }] },
      { label: 'Empty bucket…', icon: 'trash', bad: true, act: () => emptyBucket(bucket, reload), needs: [emptyPermission(bucket)] },
      { label: 'Delete bucket…', icon: 'trash', bad: true, act: () => this.dropBucket(), needs: ['s3:DeleteBucket', { bucket }] },
    ]));
  }

  // may returns an action for can that concerns one entry. If it is allowed in the whole folder, scrolling needs no request for each row.
  may(action, item) {
    const on = (at) => (typeof action === 'string' ? can(action, at) : can(action(at)));
    return async () => await on(inFolder(this.bucket, this.prefix)) || on(item.folder ? inFolder(this.bucket, item.key) : { bucket: this.bucket, key: item.key });
  }

  look(key) { go('b', this.bucket, { ...(this.prefix && { p: this.prefix }), ...(key && { o: key }) }); }

  path() {
    const crumb = (prefix, name) => { // a folder that the user can't open is not a link
      const a = h('a', null, shown(name));
      can('s3:ListBucket', { bucket: this.bucket, prefix }).then((yes) => { if (yes) a.href = link('b', this.bucket, prefix && { p: prefix }); });
      return a;
    };
    const parts = [crumb('', this.bucket)];
    let at = '';
    for (const part of this.prefix.split(/(?<=\/)/)) {
      if (!part) continue;
      at += part;
      parts.push(h('span', { class: 'quiet', aria: { hidden: 'true' } }, '/'), crumb(at, part.replace(/(?<=.)\/$/, '')));
    }
    parts.at(-1).setAttribute('aria-current', 'location');
    fill(this.crumbs, parts);
  }

  // load starts a listing, or a search if a field of the search is filled in. With keep, the list keeps its scroll position.
  async load(keep) {
    this.stop?.abort();
    const { signal } = this.stop = new AbortController();
    this.turn = (this.turn || 0) + 1;
    const seeks = this.find.value.trim() || this.type.value || this.time.value;
    Object.assign(this, { items: [], byKey: new Map(), merged: false, next: seeks ? null : {}, loading: false, finds: !!seeks });
    this.seeking.hidden = this.unmatched.hidden = true;
    fill(this.hint, seeks && this.deleted.checked && this.versioned === false && 'The search does not cover the bucket’s history. To find a deleted file, clear the search and open its folder.');
    if (seeks) this.search().catch(oops); // continues while the user opens files
    else await this.more(keep);
    if (!seeks) quotasOf([this.bucket]).then((found) => fill(this.quota, ...found.values()));
    if (!seeks && this.deleted.checked) this.addHistory(signal).catch(oops);
    this.choose();
  }

  async more(keep) {
    if (this.loading || !this.next) return;
    this.loading = true;
    const turn = this.turn;
    try {
      do {
        const page = await (this.deleted.checked ? this.versions() : this.current());
        if (turn !== this.turn) return;
        this.merge(page.items);
        this.next = page.next;
        if (this.items.length === page.items.length || this.sorted()) this.list(keep); else this.rows.paint();
        this.count(!!this.next);
      } while (this.sorted() && this.next && this.items.length < sortedMost);
    } finally {
      if (turn === this.turn) this.loading = false;
    }
    if (turn === this.turn && this.next && !this.sorted()) this.rows.paint();
  }

  // merge adds entries. The listing and the history can have the same one.
  merge(items) {
    for (const item of items) {
      const known = this.byKey.get(item.key);
      if (known) Object.assign(known, item); else this.items.push(item);
      this.byKey.set(item.key, known || item);
    }
  }

  // addHistory adds the deleted files that only the bucket's history has. Their field past has the parameters of the page that restores them.
  async addHistory(signal) {
    const { bucket, prefix } = this;
    if (!await can('cairn:ListBucketHistory', { bucket })) {
      await this.known;
      fill(this.hint, !signal.aborted && this.versioned === false && 'If this bucket has history, an administrator can restore the deleted files that are not listed here.');
      return;
    }
    let after;
    do {
      const page = await admin('GET', 'bucket/past?' + query({ bucket, prefix, after, deleted: true, at: new Date(0).toISOString() }));
      if (signal.aborted || !this.el.isConnected) return;
      const items = [...page.folders.map((key) => ({ key, folder: true, past: { p: key, period: 30 * 86400 } })),
        ...page.objects.map(({ key, before }) => ({ key, gone: true, changed: before, past: { p: prefix, at: before, key } }))];
      after = page.next;
      fill(this.hint, after && 'Searching the history…');
      if (items.length) {
        this.merged = true;
        this.merge(items);
        this.list(true);
        this.count(!!this.next);
        this.choose();
      }
    } while (after);
  }

  sorted() { return this.merged || this.order.by !== 'name' || this.order.down; }

  // list shows the entries in the selected order. The server already sorts them by name.
  list(keep, chosen = this.sorted()) {
    const way = this.order.down ? -1 : 1;
    if (chosen) this.items.sort((a, b) => !!b.folder - !!a.folder || way * orders[this.order.by](a, b) || (a.key < b.key ? -1 : 1));
    this.rows.set(this.items, keep);
  }

  sortBy(by) {
    this.order = { by, down: this.order.by === by ? !this.order.down : by !== 'name' };
    for (const b of this.head.querySelectorAll('button')) {
      const on = b.dataset.by === by;
      b.setAttribute('aria-pressed', String(on));
      b.classList.toggle('down', on && this.order.down);
    }
    if (this.next && this.items.length) { this.load().catch(oops); return; }
    this.list(false, true);
  }

  // count shows how many entries are listed. With more, the list is incomplete.
  count(more) {
    const sum = this.items.reduce((n, i) => n + (i.size || 0), 0);
    const nothing = this.items.length === 0 && !this.finds;
    this.nothing.hidden = !nothing;
    this.head.hidden = this.rows.el.hidden = this.items.length === 0;
    this.unmatched.hidden = this.items.length > 0 || !this.finds;
    fill(this.unmatched, !this.unmatched.hidden && empty('search', 'Nothing found', ['Try fewer words, a part of a name, or a pattern such as *.pdf.',
      !this.deleted.checked && !this.showDeleted.hidden && ' To include deleted files, select “Show deleted”.']));
    const listed = this.finds ? plural(this.items.length, 'match', 'matches') : plural(this.items.length, 'entry', 'entries');
    if (this.items.length === 0) fill(this.note, nothing ? 'No files' : 'No matches');
    else fill(this.note, more ? `The first ${listed}` : listed, sum > 0 && ` · ${bytes(sum)}`);
  }

  // search shows the results of the server as they arrive.
  async search() {
    const turn = this.turn;
    const { signal } = this.stop;
    this.seeking.hidden = false;
    this.nothing.hidden = true;
    this.head.hidden = this.rows.el.hidden = false;
    fill(this.where, 'Searching…');
    fill(this.note, 'Searching…');
    this.rows.set(this.items);
    let full = false;
    try {
      await stream('GET', 'search?' + query({ bucket: this.bucket, prefix: this.prefix, text: this.find.value || undefined, deleted: this.deleted.checked ? 1 : undefined, type: this.type.value || undefined }) + (this.time.value && '&' + this.time.value), (line) => {
        if (turn !== this.turn) return;
        if (!this.el.isConnected) { this.stop.abort(); return; } // the user has left the page
        full = line.full;
        if (line.found) {
          this.items.push(...line.found);
          if (this.sorted()) this.list(true); else this.rows.paint();
        }
        fill(this.where, `Searching ${line.at || this.prefix || this.bucket} · ${plural(line.seen, 'name')} checked · ${plural(this.items.length, 'match', 'matches')}`);
      }, { signal });
    } catch (err) {
      if (err.name !== 'AbortError') throw err;
    } finally {
      if (turn === this.turn) {
        this.seeking.hidden = true;
        this.count(full || signal.aborted);
        this.choose();
      }
    }
  }

  async current() {
    const doc = await s3xml('GET', { bucket: this.bucket, ask: { 'list-type': 2, delimiter: '/', 'encoding-type': 'url', prefix: this.prefix, 'max-keys': this.items.length ? pageNext : pageFirst, 'continuation-token': this.next.token } });
    const folders = all(doc, 'CommonPrefixes/Prefix').map((p) => ({ folder: true, key: decode(text(p)) }));
    const objects = all(doc, 'Contents').map((c) => ({ key: decode(text(c, 'Key')), size: Number(text(c, 'Size')), changed: text(c, 'LastModified'), class: text(c, 'StorageClass') }));
    const token = text(doc, 'NextContinuationToken');
    return { items: [...folders, ...objects], next: token ? { token } : null };
  }

  async versions() {
    const doc = await s3xml('GET', { bucket: this.bucket, ask: { versions: '', delimiter: '/', 'encoding-type': 'url', prefix: this.prefix, 'max-keys': this.items.length ? pageNext : pageFirst, 'key-marker': this.next.key, 'version-id-marker': this.next.version } });
    const folders = all(doc, 'CommonPrefixes/Prefix').map((p) => ({ folder: true, key: decode(text(p)) }));
    const latest = (name) => all(doc, name).filter((v) => text(v, 'IsLatest') === 'true').map((v) => ({
      key: decode(text(v, 'Key')), size: Number(text(v, 'Size') || 0), changed: text(v, 'LastModified'), gone: name === 'DeleteMarker' && text(v, 'VersionId'), class: text(v, 'StorageClass'),
    }));
    const objects = [...latest('Version'), ...latest('DeleteMarker')].sort((a, b) => (a.key < b.key ? -1 : 1));
    const more = text(doc, 'IsTruncated') === 'true';
    return { items: [...folders, ...objects], next: more ? { key: decode(text(doc, 'NextKeyMarker')), version: text(doc, 'NextVersionIdMarker') || undefined } : null };
  }

  // checkDeleted marks the row of a folder without current files, and returns the row. It asks for one folder at a time, and only while its row is drawn.
  checkDeleted(item, i, row) {
    if (!item.folder || !this.deleted.checked || item.gone !== undefined) return row;
    const { signal } = this.stop;
    this.checks = this.checks.then(async () => {
      if (this.rows.drawn.get(i) !== row) return;
      item.gone = await isDeleted(this.bucket, item.key, signal);
      if (!item.gone) return;
      this.rows.redraw(i);
      if (this.chosen.has(item.key)) this.mark([item], true);
    }).catch((err) => { if (err.status !== 403) oops(err); });
    return row;
  }

  // result shows the name of a search result above its folder.
  result(label) {
    const cut = label.lastIndexOf('/') + 1;
    return h('span', { class: 'result' }, fittedAround(label.slice(cut), this.find.value), cut > 0 && h('small', null, shown(label.slice(0, cut))));
  }

  row(item) {
    const name = item.key.slice(this.prefix.length) || '(this folder)'; // results of a search include their folders
    const label = item.folder ? name.replace(/(?<=.)\/$/, '') : name;
    const box = h('input', { type: 'checkbox', checked: this.chosen.has(item.key), aria: { label: `Select ${label}` }, onclick: (e) => this.pick(item, e.target.checked, e.shiftKey) });
    const href = item.folder ? link('b', this.bucket, { p: item.key }) : item.past ? link('history', this.bucket, item.past) : link('b', this.bucket, { ...(this.prefix && { p: this.prefix }), o: item.key });
    return h('div', { class: 'entry' + (item.gone ? ' gone' : '') }, h('span', { role: 'cell' }, box),
      h('span', { role: 'cell', class: 'name' }, h('a', { class: 'with-icon', href, aria: { label: this.finds ? label : null } }, icon(item.folder ? 'folder' : pictures.test(name) ? 'image' : 'file'), this.finds ? this.result(label) : fitted(label)),
        item.class && item.class !== 'STANDARD' && h('span', { class: 'badge' }, item.class.replace(/_/g, ' ').toLowerCase())),
      h('span', { role: 'cell', class: 'num' }, item.gone ? h('span', { class: 'quiet' }, 'deleted') : item.folder ? '' : bytes(item.size)),
      h('span', { role: 'cell', class: 'wide-only quiet', onpointerenter: (e) => { if (item.changed) e.target.title = when(item.changed); } }, item.changed ? ago(item.changed) : ''),
      h('span', { role: 'cell', class: 'end' }, item.gone ? offer(button(`Restore ${label}`, () => this.restore([item]), { icon: 'history', only: true, small: true, kind: 'plain' }), this.may(restorePermission, item))
        : offer(h('a', { class: 'button plain only small', href: item.folder ? zipURL(this.bucket, item.key) : fileURL(this.bucket, item.key), download: true, title: 'Download', aria: { label: `Download ${label}` } }, icon('download')), this.may('s3:GetObject', item))));
  }

  // pick selects or deselects an entry; with the Shift key, all entries since the last one.
  pick(item, on, range) {
    const at = this.items.indexOf(item);
    const from = range ? this.items.indexOf(this.last) : at;
    this.last = item;
    this.mark(from < 0 ? [item] : this.items.slice(Math.min(from, at), Math.max(from, at) + 1), on);
  }

  mark(items, on) {
    for (const i of items) if (on) this.chosen.set(i.key, i); else this.chosen.delete(i.key);
    this.rows.drawn.forEach((el, i) => { el.querySelector('input').checked = this.chosen.has(this.items[i].key); });
    this.choose();
  }

  choose() {
    const picked = [...this.chosen.values()];
    const gone = picked.some((i) => i.gone);
    const [one] = picked;
    const archived = picked.find((i) => isArchive(i.class));
    const total = count(this.items.length);
    this.bar.hidden = picked.length === 0;
    fill(this.bar, h('strong', null, `${count(picked.length)} selected`),
      !gone && one && offer(button('Download', () => this.download(picked), { icon: 'download', small: true }), this.may('s3:GetObject', one)),
      !gone && picked.length === 1 && offer(button('Share', () => share(this.bucket, one.key, one.folder), { icon: 'link', small: true }), this.may('s3:GetObject', one)),
      (gone || this.deleted.checked && picked.some((i) => i.folder)) && offer(button('Restore', () => this.restore(picked.filter((i) => i.gone || i.folder)), { icon: 'history', small: true }), this.may(restorePermission, one)),
      archived && offer(button('Restore from the archive', () => restoreArchives(this.bucket, picked), { icon: 'history', small: true }), this.may('s3:RestoreObject', archived)),
      !gone && one && offer(button('Delete', () => this.remove(picked), { icon: 'trash', small: true, kind: 'danger' }), this.may('s3:DeleteObject', one)),
      picked.length < this.items.length && button(this.next ? `Select first ${total}` : `Select all ${total}`, () => this.mark(this.items, true), { small: true, kind: 'plain' }),
      button('Clear selection', () => this.mark(picked, false), { small: true, kind: 'plain' }));
  }

  download(picked) {
    const [first] = picked;
    if (picked.length > 1) saveTogether({ bucket: this.bucket, folder: this.prefix, keys: picked.filter((i) => !i.folder).map((i) => i.key), folders: picked.filter((i) => i.folder).map((i) => i.key) });
    else this.save(first.folder ? zipURL(this.bucket, first.key) : fileURL(this.bucket, first.key));
  }

  save(url) { const a = h('a', { href: url, download: true }); document.body.append(a); a.click(); a.remove(); }

  remove(picked) {
    const effects = [afterDelete(this.versioned)];
    if (picked.some((i) => i.folder)) effects.unshift('Folders are deleted with all files in them.');
    ask(`Delete ${plural(picked.length, 'entry', 'entries')}?`, effects.join(' '), 'Delete', async () => {
      const onProgress = (done) => fill(this.note, `Deleted ${count(done)}…`);
      let n = await removeAll(this.bucket, picked.filter((i) => !i.folder), onProgress);
      const sweeps = new Map();
      for (const f of picked.filter((i) => i.folder)) {
        const was = await sweep('delete', this.bucket, f.key, { onProgress: (done) => onProgress(n + done) });
        if (was.failed) throw new Error(was.why);
        sweeps.set(f.key, was);
        n += was.done;
      }
      this.chosen.clear();
      await this.load(true);
      say(`Deleted ${plural(n, 'file')}`, this.versioned ? { action: offer(button('Undo', () => this.undelete(picked, (folder) => undoSince(this.bucket, folder, sweeps.get(folder))), { small: true }), this.may(restorePermission, picked[0])) } : {});
    });
  }

  restore(items) {
    chooseDeletions(this.bucket, items.filter((i) => i.folder).map((i) => i.key), (times) => this.undelete(items, (folder) => times.get(folder))).catch(oops);
  }

  // undelete restores files and folders. since returns for a folder the time from which deleted files are restored.
  async undelete(items, since) {
    try {
      let n = 0;
      for (const item of items) {
        const was = await sweep('restore', this.bucket, item.key, { file: !item.folder, since: item.folder ? await since(item.key) : undefined, onProgress: (done) => fill(this.note, `Restored ${count(n + done)}…`) });
        if (was.failed) throw new Error(was.why);
        n += was.done;
      }
      const past = !n && items.find((i) => i.past)?.past;
      if (past) { go('history', this.bucket, items.length > 1 ? this.historyOf(items) : past); return; }
      this.chosen.clear();
      await this.load(true);
      say(n ? `Restored ${plural(n, 'file')}` : 'There are no deleted files to restore');
    } catch (err) { oops(err); }
  }

  // historyOf returns the parameters of the folder's history, at a time before the first of some files was deleted.
  historyOf(items) {
    const at = Math.min(...items.map((i) => Date.parse(i.past?.at) || Infinity));
    return { p: this.prefix, period: 30 * 86400, ...(at < Infinity && { at: new Date(at).toISOString() }) };
  }

  newFolder() {
    dialog('New folder', (d) => form(field('Name', 'name', { required: true }), 'Create folder', async (v) => {
      const key = this.prefix + v.name.replace(/\/+$/, '') + '/';
      await s3('PUT', { bucket: this.bucket, key, body: new Blob([]) });
      go('b', this.bucket, { p: key });
    }, { dialog: d }));
  }

  dropBucket() {
    ask(`Delete ${this.bucket}?`, 'Only an empty bucket can be deleted. If it has files or previous versions, first choose “Empty bucket”.', 'Delete bucket', async () => {
      await s3('DELETE', { bucket: this.bucket }).catch((err) => { throw err.code === 'BucketNotEmpty' && err.reason !== 'history' ? new Error('The bucket has files or previous versions. Choose “Empty bucket” and “Everything, permanently” first.') : err; });
      go('buckets');
    }, { word: this.bucket });
  }
}

// chosenMost is the number of entries that the server accepts for one archive. A folder counts as one.
const chosenMost = 1000;

// saveTogether downloads the selection as an archive. It submits a form, because a URL is too short for all keys, and a script would need memory for the whole archive. A download leaves the frame of the
// form unchanged; an error appears there as text.
function saveTogether(chosen) {
  if (chosen.keys.length + chosen.folders.length > chosenMost) {
    say(`Up to ${count(chosenMost)} entries can be downloaded together. A folder counts as one, whatever its size.`, { bad: true });
    return;
  }
  document.querySelector('iframe[name=saved]')?.remove();
  const frame = h('iframe', { name: 'saved', title: 'Download', hidden: true });
  const f = h('form', { method: 'post', action: 'api/zip', target: 'saved', enctype: 'multipart/form-data', hidden: true }, h('input', { type: 'hidden', name: 'chosen', value: JSON.stringify(chosen) }));
  document.body.append(frame, f);
  frame.addEventListener('load', async () => {
    const answer = frame.contentDocument?.body?.textContent;
    if (answer === '') return; // the initial empty page of the frame
    try {
      if ((await (await call('GET', 'session')).json()).name) throw new Error(answer ? JSON.parse(answer).error : 'Can’t reach the server. Check that it is running and that you are connected.');
      await expired();
      saveTogether(chosen);
    } catch (err) { oops(err); }
  });
  f.submit();
  f.remove();
}

// XML cannot contain these characters, so such keys are deleted one by one.
const unwritable = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\ufffe\uffff]/;

// removeAll deletes objects, a thousand at a time.
async function removeAll(bucket, picked, onProgress) {
  let done = 0;
  const drop = async (some) => {
    for (const key of some.filter((k) => unwritable.test(k))) { await s3('DELETE', { bucket, key }); onProgress(++done); }
    const keys = some.filter((k) => !unwritable.test(k));
    if (!keys.length) return;
    const doc = await s3xml('POST', { bucket, ask: { delete: '' }, body: x('Delete', x('Quiet', 'true'), keys.map((k) => x('Object', x('Key', k)))) });
    const failed = all(doc, 'Error');
    if (failed.length) {
      const first = `${text(failed[0], 'Key')}: ${text(failed[0], 'Message')}`;
      throw new Error(failed.length > 1 ? `${first} (and ${failed.length - 1} more)` : first);
    }
    onProgress(done += keys.length);
  };
  const keys = picked.filter((i) => !i.gone).map((i) => i.key);
  for (let i = 0; i < keys.length; i += 1000) await drop(keys.slice(i, i + 1000));
  return done;
}

let now = null;
export async function page(at, before) {
  if (!now || now.bucket !== at.name || now.el !== before) now = new Browser(at.name);
  const b = now;
  await Promise.all([b.known, b.open(at.params.p || '', at.params.o || '')]);
  return b.el;
}
