// All forms that change existing resources use this module. It writes only what the user changed. Everything else in the resource stays as it is, including elements that the form does not
// show. If another user has changed the resource in the meantime, nothing is written.

import { Refused, s3 } from './api.js';
import { parse, pretty } from './xml.js';
import { can, offer } from './rights.js';
import { form, say } from './ui.js';

const conflict = 'Another user changed these settings in the meantime. Your change was not saved. Reload the page to see the current settings.';

// Resource is something that can be changed. read resolves with {source, doc}: source is a text that changes with the resource, doc is a new document for setters to change.
// write stores what read returned, with doc changed; its body is the text that a setter returned in place of the document. needs are the arguments of can for a change.
export class Resource {
  constructor(read, write, ...needs) { Object.assign(this, { read, write, needs }); }

  async load() {
    this.loaded = await this.read();
    return this.loaded.doc;
  }

  // next returns the resource as set changes it. It rejects if the resource has changed since it was loaded.
  async next(set) {
    const now = await this.read();
    if (now.source !== this.loaded.source) throw new Refused(409, 'Changed', conflict);
    const body = await set(now.doc);
    return typeof body === 'string' ? { ...now, body } : now;
  }

  async change(set) { await this.save(await this.next(set)); }

  async save(next) {
    await this.write(next);
    await this.load();
  }
}

const writes = {
  versioning: 'PutBucketVersioning', encryption: 'PutEncryptionConfiguration', lifecycle: 'PutLifecycleConfiguration', notification: 'PutBucketNotification', publicAccessBlock: 'PutBucketPublicAccessBlock', cors: 'PutBucketCORS',
  website: 'PutBucketWebsite', 'object-lock': 'PutBucketObjectLockConfiguration', policy: 'PutBucketPolicy', replication: 'PutReplicationConfiguration', tagging: 'PutObjectTagging', retention: 'PutObjectRetention', 'legal-hold': 'PutObjectLegalHold',
};

// setting is a configuration of a bucket or an object in S3; sub is its name there. An empty document removes it.
export function setting(on, sub, root) {
  const where = { ...on, ask: { [sub]: '' } };
  const sizes = 'x-amz-transition-default-minimum-object-size'; // a part of lifecycle rules that S3 has in a header
  return new Resource(async () => {
    const resp = await s3('GET', { ...where, none: true });
    const source = resp ? await resp.text() : '';
    const header = resp?.headers.get(sizes) || '';
    return { source: source + header, text: source, header, doc: root ? parse(source || '<' + root + '/>') : source };
  }, async ({ doc, body, header }) => {
    const text = body ?? (doc.documentElement.childElementCount ? pretty(doc) : '');
    const headers = header ? { [sizes]: header } : {};
    if (sub === 'notification') headers['x-amz-skip-destination-validation'] = 'true'; // otherwise every change sends test events to all targets
    if (sub === 'retention' && await can('s3:BypassGovernanceRetention', on)) headers['x-amz-bypass-governance-retention'] = 'true'; // because the user asked for another date or mode
    if (text.trim()) await s3('PUT', { ...where, body: text, headers });
    else if (sub === 'notification') await s3('PUT', { ...where, body: '<' + root + '/>', headers });
    else await s3('DELETE', where);
  }, 's3:' + writes[sub], on);
}

const valueOf = (control) => (control.type === 'checkbox' ? control.checked : control.value);

// changeForm is a form for a resource that is loaded. set has a function for each control by its name: it gets the document and the control's value, and returns nothing or, for controls that
// show the whole resource as text, the new text. check can add to the document or show what will happen before anything is written: false keeps the form open. With isNew, the form creates
// something, and its first values are worth saving. The name finds the form in tests.
export function changeForm(name, resource, fields, set, { label = 'Save', saved = 'Saved', isNew, check, done, ...rest } = {}) {
  const controls = () => [...f.elements].filter((c) => c.name);
  const f = form(fields, label, async () => {
    const changed = controls().filter((c) => valueOf(c) !== before.get(c.name));
    if (!changed.length && !isNew) {
      say('You have not changed anything.');
      return false;
    }
    const next = await resource.next((doc) => changed.map((c) => set[c.name](doc, valueOf(c), f.elements)).find((text) => typeof text === 'string'));
    if (check && !await check(next)) return true;
    await resource.save(next);
    for (const c of controls()) before.set(c.name, valueOf(c));
    say(saved);
    if (done) await done();
    return false;
  }, rest);
  f.dataset.form = name;
  if (resource.needs.length) { // without the permission, the form only shows the values
    for (const b of f.querySelectorAll('button[type=submit], fieldset button')) offer(b, ...resource.needs);
    can(...resource.needs).then((yes) => { if (!yes) for (const c of f.querySelectorAll('input, select, textarea')) c[c.matches('select, [type=checkbox]') ? 'disabled' : 'readOnly'] = true; });
  }
  const before = new Map(controls().map((c) => [c.name, valueOf(c)]));
  for (const c of controls()) if (!set[c.name]) throw new Error(`${name}: no setter for ${c.name}`);
  return f;
}
