// All buckets that the user can open, with their sizes.

import { h, fill, icon } from './dom.js';
import { admin, lines, s3, s3xml, query } from './api.js';
import { all, text, x } from './xml.js';
import { button, copyable, dialog, empty, field, form, heading, oops, remark, say, shown, tick } from './ui.js';
import { bytes, count, incomplete, plural, when } from './format.js';
import { go, link, me } from './route.js';
import { quotasOf } from './quotas.js';
import { access, can, offer } from './rights.js';

const names = '[a-z0-9][a-z0-9.\\-]{1,61}[a-z0-9]';
const rule = 'Use 3 to 63 lowercase letters, digits, dots and hyphens.';

// nameFrom suggests a valid name for what the user typed.
function nameFrom(typed) {
  const name = typed.normalize('NFKD').toLowerCase().replace(/[\u0300-\u036f]/g, '').replace(/[^a-z0-9.]+/g, '-').replace(/^[.-]+|[.-]+$/g, '').slice(0, 63).replace(/[.-]+$/, '');
  return new RegExp('^' + names + '$').test(name) ? name : '';
}

function newBucket() {
  dialog('Create bucket', (d) => form([
    field('Name', 'name', { required: true, autocapitalize: 'none', spellcheck: 'false', help: rule }),
    tick('Enable versioning', 'versions', { checked: true, help: 'You can restore objects that were overwritten or deleted.' }),
    tick('Enable object lock', 'lock', { help: 'You can protect versions from deletion. You can’t disable this later.' }),
  ], 'Create bucket', async (v) => {
    const name = v.name.trim();
    if (!new RegExp('^' + names + '$').test(name)) {
      const example = nameFrom(name);
      throw new Error(example ? `${rule} For example: ${example}` : rule);
    }
    if (await s3('HEAD', { bucket: name, none: true }).catch((err) => err.status !== 403 && Promise.reject(err)) !== null) { // S3 reports success for a bucket that the account already has
      throw new Error(`The name “${name}” is already in use. Choose another name.`);
    }
    await s3('PUT', { bucket: name, headers: v.lock ? { 'x-amz-bucket-object-lock-enabled': 'true' } : {} });
    if (v.versions && !v.lock) await s3('PUT', { bucket: name, ask: { versioning: '' }, body: x('VersioningConfiguration', x('Status', 'Enabled')) });
    say(`Created bucket ${name}`);
    go('b', name);
  }, { dialog: d }));
}

const create = () => offer(button('Create bucket', newBucket, { kind: 'main', icon: 'plus' }), 's3:CreateBucket', { bucket: 'new' });

// quotaNotes returns a map from buckets, and from '' for their account, to elements in which their quotas appear.
function quotaNotes(buckets) {
  const notes = new Map(['', ...buckets].map((name) => [name, h('small', { class: 'remark' })]));
  quotasOf(buckets).then((found) => notes.forEach((el, name) => fill(el, found.get(name))));
  return notes;
}

export async function page() {
  const mine = await access();
  if (!mine.all) return places(mine);
  const free = h('div');
  const facts = h('dl', { class: 'figures' }, h('div', null, h('dt', null, `S3 endpoint (region ${me.region})`), h('dd', null, copyable(me.s3, 'Copy endpoint'))), free);
  can('cairn:GetStatus').then((yes) => yes && admin('GET', 'status?age=3s')).then((s) => s.space && fill(free, h('dt', null, 'Free space'), h('dd', null, h('strong', null, bytes(s.space.usable_bytes))))).catch(() => {}); // the page Store shows the error
  const asked = usageOfAll(); // at the same time as the list
  asked.catch(() => {});
  const doc = await s3xml('GET', {});
  const buckets = all(doc, 'Buckets/Bucket').map((b) => ({ name: text(b, 'Name'), made: text(b, 'CreationDate') }));
  const size = new Map(buckets.map((b) => [b.name, h('span', { class: 'quiet' }, '…')]));
  const number = new Map(buckets.map((b) => [b.name, h('span', { class: 'quiet' }, '…')]));
  const quotas = quotaNotes(buckets.map((b) => b.name));
  const body = h('tbody');
  const total = remark(plural(buckets.length, 'bucket'));
  const draw = (find) => fill(body, buckets.filter((b) => b.name.includes(find)).slice(0, 2000).map((b) => h('tr', null,
    h('th', { scope: 'row' }, h('a', { class: 'with-icon', href: link('b', b.name) }, icon('bucket'), shown(b.name)), quotas.get(b.name)),
    h('td', { class: 'num wide-only' }, number.get(b.name)), h('td', { class: 'num' }, size.get(b.name)), h('td', { class: 'wide-only' }, when(b.made)),
    h('td', { class: 'end' }, offer(h('a', { class: 'button plain only', href: link('settings', b.name), title: 'Settings', aria: { label: `Settings of ${b.name}` } }, icon('settings')), 's3:GetLifecycleConfiguration', { bucket: b.name })))));
  draw('');
  usage(asked, number, size, total).catch(oops);
  return h('div', { class: 'page' },
    heading('Buckets', [total, quotas.get('')], buckets.length > 0 && h('div', { class: 'row' }, create())), facts,
    buckets.length === 0 ? empty('bucket', 'No buckets yet', 'A bucket contains objects: files of any size.', create())
      : [buckets.length > 10 && h('label', { class: 'search' }, icon('search'), h('input', { type: 'search', placeholder: 'Find a bucket', aria: { label: 'Find a bucket' }, oninput: (e) => draw(e.target.value.toLowerCase()) })),
        h('table', { class: 'list', aria: { label: 'Buckets' } }, h('thead', null, h('tr', null, h('th', { scope: 'col' }, 'Name'), h('th', { scope: 'col', class: 'num wide-only' }, 'Objects'), h('th', { scope: 'col', class: 'num' }, 'Size'),
          h('th', { scope: 'col', class: 'wide-only' }, 'Created'), h('th', { scope: 'col' }, h('span', { class: 'off-screen' }, 'Settings')))), body)]);
}

// rightsIn describes what a user is allowed to do in a bucket or folder.
export const rightsIn = (p) => [p.read && 'read', p.write && 'upload', p.delete && 'delete'].filter(Boolean).join(', ') || 'list names';

export const placeLink = (p) => h('a', { class: 'with-icon', href: link('b', p.bucket, p.prefix ? { p: p.prefix } : {}) }, icon(p.prefix ? 'folder' : 'bucket'), shown(p.bucket + (p.prefix ? '/' + p.prefix : '')));

// places is the page of a user who has access only to some buckets or folders. A user with only one starts there after signing in.
function places({ places: list, more }) {
  if (list.length === 1 && !location.hash) {
    const [p] = list;
    location.replace(link('b', p.bucket, p.prefix ? { p: p.prefix } : {}));
    return h('div');
  }
  const quotas = quotaNotes([...new Set(list.map((p) => p.bucket))]);
  return h('div', { class: 'page' }, heading('Buckets', [remark(more ? `The first ${count(list.length)} buckets and folders` : 'Buckets and folders that you have access to'), quotas.get('')], h('div', { class: 'row' }, create())),
    list.length === 0 ? empty('lock', 'No access yet', `You have signed in as ${me.name}, but you don’t have access to any bucket. Ask your administrator for access.`)
      : h('table', { class: 'list', aria: { label: 'Buckets' } }, h('thead', null, h('tr', null, h('th', { scope: 'col' }, 'Name'), h('th', { scope: 'col' }, 'Permissions'))),
        h('tbody', null, list.map((p) => h('tr', null, h('th', { scope: 'row' }, placeLink(p), quotas.get(p.bucket)), h('td', null, rightsIn(p)))))));
}

// usageOfAll returns the usage of all buckets, or null if the user can't view it.
async function usageOfAll() {
  const found = [];
  if (!await can('cairn:GetUsage')) return null;
  try {
    await lines('GET', 'usage', (line) => { if (line.bucket) found.push(line.bucket); });
  } catch (err) {
    if (err.status !== 403) throw err;
    return null;
  }
  return found;
}

// usage fills in the numbers. A user who can't view the usage of all buckets may be able to view that of single ones.
async function usage(asked, number, size, total) {
  let objects = 0, all = 0;
  const take = (b) => {
    if (!number.has(b.bucket)) return;
    const n = b.classes.reduce((sum, c) => sum + c.objects, 0);
    const s = b.classes.reduce((sum, c) => sum + c.bytes, 0);
    objects += n;
    all += s;
    fill(number.get(b.bucket), count(n)).classList.remove('quiet');
    const [uploads, uploadBytes] = ['uploads', 'upload_bytes'].map((of) => b.classes.reduce((sum, c) => sum + c[of], 0));
    fill(size.get(b.bucket), bytes(s), uploads > 0 && h('small', { class: 'remark' }, `plus ${incomplete(uploads, uploadBytes)}`)).classList.remove('quiet');
  };
  const rest = (sign) => { for (const m of [number, size]) for (const el of m.values()) if (el.textContent === '…') fill(el, sign); };
  const found = await asked;
  if (found) {
    found.forEach(take);
    fill(total, `${plural(number.size, 'bucket')}, ${plural(objects, 'object')}, ${bytes(all)}`);
    rest('0');
    return;
  }
  const some = [...number.keys()].slice(0, 50);
  const allowed = await Promise.all(some.map((bucket) => can('cairn:GetUsage', { bucket })));
  for (const name of some.filter((_, i) => allowed[i])) {
    try { await lines('GET', 'usage?' + query({ bucket: name }), (line) => { if (line.bucket) take(line.bucket); }); } catch { break; }
  }
  rest('–');
}
