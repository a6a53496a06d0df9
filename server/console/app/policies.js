// The editor for IAM policies: those of one user, and managed ones, which users and groups share.

import { h, fill } from './dom.js';
import { call, iam } from './api.js';
import { all, text } from './xml.js';
import { ask, button, card, dialog, field, form, oops, remark, say, titled } from './ui.js';
import { changeForm, Resource } from './changes.js';
import { plural } from './format.js';
import { allOf, offer } from './rights.js';

const versionsMax = 5; // of a managed policy in IAM
const example = JSON.stringify({ Version: '2012-10-17', Statement: [{ Effect: 'Allow', Action: ['s3:ListBucket', 's3:GetObject'], Resource: ['arn:aws:s3:::BUCKET', 'arn:aws:s3:::BUCKET/*'] }] });

// iamName returns the name that a user typed. If IAM would reject it, the error suggests another one.
export function iamName(typed, lengthMax = 128) {
  const name = typed.trim();
  if (/^[\w+=,.@-]+$/.test(name) && name.length <= lengthMax) return name;
  const other = name.normalize('NFKD').toLowerCase().replace(/[\u0300-\u036f]/g, '').replace(/ß/g, 'ss').replace(/[^\w+=,.@-]+/g, '.').replace(/^\.+|\.+$/g, '').slice(0, lengthMax);
  throw new Error(`Use up to ${lengthMax} letters, digits and the characters + = , . @ _ -, without spaces or accents.${other && ` For example: ${other}`}`);
}

function checked(source) {
  try { JSON.parse(source); } catch (err) { throw new Error(`The policy is not valid JSON: ${err.message}`); }
  return source.trim();
}

// warnOnce returns a check that rejects a policy with warnings, unless the user submits the same one again.
function warnOnce() {
  let seen;
  return async (body) => {
    if (body === seen) return body;
    const warnings = await (await call('POST', 'policy', { body })).json();
    seen = body;
    if (warnings.length) throw new Error(`Not saved yet: ${warnings.slice(0, 5).join('; ')}. Unknown actions have no effect. Correct the policy, or submit it again to save it as it is.`);
    return body;
  };
}

const editor = (source, help) => field('Policy in the JSON format of AWS', 'policy', { rows: 18, class: 'code', required: true, value: JSON.stringify(JSON.parse(source), null, 2), help });

// edit opens the editor. read resolves with the document in IAM's URL encoding, and write stores a new one.
async function edit(name, help, read, write, done) {
  const warned = warnOnce();
  const resource = new Resource(async () => { const source = decodeURIComponent(await read()); return { source, doc: source }; }, async ({ body }) => write(await warned(body)));
  const source = await resource.load();
  dialog(`Policy ${name}`, (d) => changeForm('iam-policy', resource, [editor(source, help)], { policy: (_, v) => checked(v) }, { dialog: d, saved: 'Policy saved', done }), { wide: true });
}

function create(title, write, done) {
  const warned = warnOnce();
  dialog(title, (d) => form([field('Name', 'name', { required: true, autocapitalize: 'none', spellcheck: 'false' }), editor(example, 'The example allows reading one bucket. Replace BUCKET with its name.')], 'Create policy', async (v) => {
    await write(iamName(v.name), await warned(checked(v.policy)));
    say('Policy created');
    await done();
  }, { dialog: d }), { wide: true });
}

export const editUserPolicy = (UserName, PolicyName, done) => edit(PolicyName, `Changes apply to ${UserName} immediately.`,
  async () => text(await iam('GetUserPolicy', { UserName, PolicyName }), 'PolicyDocument'),
  (PolicyDocument) => iam('PutUserPolicy', { UserName, PolicyName, PolicyDocument }), done).catch(oops);

// createUserPolicy never replaces a policy, as PutUserPolicy would. names resolves with those that the user has.
export const createUserPolicy = (UserName, names, done) => create(`Create policy for ${UserName}`, async (PolicyName, PolicyDocument) => {
  if ((await names()).some((n) => n.toLowerCase() === PolicyName.toLowerCase())) throw new Error(`${UserName} already has a policy “${PolicyName}”. Choose another name.`);
  await iam('PutUserPolicy', { UserName, PolicyName, PolicyDocument });
}, done);

const describe = (PolicyArn) => iam('GetPolicy', { PolicyArn });
const uses = (policy) => Number(text(policy, 'AttachmentCount')) + Number(text(policy, 'PermissionsBoundaryUsageCount'));

// unusedVersions returns the IDs of all versions except the default, the oldest first.
const unusedVersions = async (PolicyArn) => all(await iam('ListPolicyVersions', { PolicyArn }), 'ListPolicyVersionsResult/Versions/member')
  .filter((v) => text(v, 'IsDefaultVersion') !== 'true').map((v) => text(v, 'VersionId')).sort((a, b) => a.slice(1) - b.slice(1));

const editManaged = (name, PolicyArn, done) => edit(name, `Changes apply immediately wherever the policy is attached. Its last ${versionsMax} versions are kept.`,
  async () => text(await iam('GetPolicyVersion', { PolicyArn, VersionId: text(await describe(PolicyArn), 'DefaultVersionId') }), 'Document'),
  async (PolicyDocument) => {
    const save = () => iam('CreatePolicyVersion', { PolicyArn, PolicyDocument, SetAsDefault: 'true' });
    await save().catch(async (err) => {
      if (err.code !== 'LimitExceeded' || !/versions/i.test(err.message)) throw err;
      await iam('DeletePolicyVersion', { PolicyArn, VersionId: (await unusedVersions(PolicyArn))[0] });
      await save();
    });
  }, done).catch(oops);

const deleteManaged = (name, PolicyArn, done) => ask(`Delete policy ${name}?`, 'All versions of the policy are deleted permanently.', 'Delete policy', async () => {
  if (uses(await describe(PolicyArn))) throw new Error('The policy is in use. First remove it from all users, groups and roles.');
  for (const VersionId of await unusedVersions(PolicyArn)) await iam('DeletePolicyVersion', { PolicyArn, VersionId });
  await iam('DeletePolicy', { PolicyArn });
  say('Policy deleted');
  await done();
});

// managedPolicies returns a card with the account's own managed policies.
export async function managedPolicies() {
  const box = h('div', { class: 'below' });
  const item = (p) => {
    const [name, arn] = [text(p, 'PolicyName'), text(p, 'Arn')];
    const action = (verb, act, kind) => { const b = button(verb, () => act(name, arn, draw), { small: true, kind }); b.ariaLabel = `${verb} policy ${name}`; return b; };
    return h('li', null, titled(h('strong', null, name), uses(p) ? `attached ${plural(uses(p), 'time')}` : 'not attached'),
      h('div', { class: 'row' }, offer(action('Edit', editManaged), allOf(['iam:GetPolicy'], ['iam:GetPolicyVersion'], ['iam:CreatePolicyVersion'])), offer(action('Delete', deleteManaged, 'danger'), 'iam:DeletePolicy')));
  };
  const draw = async () => {
    const doc = await iam('ListPolicies', { Scope: 'Local', MaxItems: '1000' });
    const policies = all(doc, 'ListPoliciesResult/Policies/member');
    fill(box, card('Shared policies', remark('Write permissions once, then attach them on the page of each user.'), policies.length > 0 && h('ul', { class: 'plain-list' }, policies.map(item)),
      text(doc, 'IsTruncated') === 'true' && h('p', { class: 'help' }, '“aws iam list-policies” shows the others.'),
      offer(button('Create policy', () => create('Create policy', (PolicyName, PolicyDocument) => iam('CreatePolicy', { PolicyName, PolicyDocument }), draw), { small: true, icon: 'plus' }), 'iam:CreatePolicy')));
  };
  await draw();
  return box;
}
