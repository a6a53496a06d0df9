package iam

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// awsOwner replaces the account number in the ARNs of AWS managed policies.
const awsOwner = "aws"

// Managed is a managed policy.
type Managed struct {
	Owner       string    `json:"owner"` // 12 digits, or aws
	ID          string    `json:"id"`
	Name        string    `json:"name"`
	Path        string    `json:"path"`
	Description string    `json:"description,omitempty"`
	Created     time.Time `json:"created"`
	Updated     time.Time `json:"updated"`
	Tags        []Tag     `json:"tags,omitempty"`
	Default     int       `json:"default"` // the number of the version in effect
	Last        int       `json:"last"`    // the highest version number so far
	Versions    []Version `json:"versions"`
	Original    string    `json:"original,omitempty"` // see Entity.Original
	// Attached and Bounding are the numbers of entities in the account that use the policy.
	Attached int `json:"-"`
	Bounding int `json:"-"`
}

// Version is a version of a managed policy.
type Version struct {
	Number  int       `json:"number"`
	Created time.Time `json:"created"`
	Text    string    `json:"text"` // as the client sent it
	// Source is the document of another store from which Text was translated. It is only shown.
	Source string `json:"source,omitempty"`
}

// ID returns the version as IAM names it, for example v1.
func (v *Version) ID() string { return "v" + strconv.Itoa(v.Number) }

// ARN returns the ARN of the policy.
func (m *Managed) ARN() string { return "arn:aws:iam::" + m.Owner + ":policy" + m.Path + m.Name }

func (m *Managed) ref() policyRef { return policyRef{m.Owner, strings.ToLower(m.Name)} }

// Version returns a version by its ID, or nil if there is none.
func (m *Managed) Version(id string) *Version {
	i := slices.IndexFunc(m.Versions, func(v Version) bool { return v.ID() == id })
	if i < 0 {
		return nil
	}
	return &m.Versions[i]
}

// text returns the text of the version in effect.
func (m *Managed) text() string {
	if v := m.Version("v" + strconv.Itoa(m.Default)); v != nil {
		return v.Text
	}
	return "" // not a valid policy, so it denies everything
}

// policyRef identifies a managed policy by its owner and its name in lower case.
type policyRef struct{ owner, name string }

func parsePolicyARN(arn string) (ref policyRef, err error) {
	rest, ok := strings.CutPrefix(arn, "arn:aws:iam::")
	owner, path, found := strings.Cut(rest, ":policy/")
	name := path[strings.LastIndexByte(path, '/')+1:]
	if !ok || !found || len(arn) > 2048 || !isName(owner) || len(owner) > 12 || !isName(name) || len(name) > policyNameMax {
		return ref, refuse(InvalidInput, "ARN %s is not valid.", strconv.Quote(arn))
	}
	return policyRef{owner, strings.ToLower(name)}, nil
}

// managed returns a managed policy that the account can use. NoSuchEntity: there is none.
func (d *Directory) managed(t *rows.Tx, arn string) (*Managed, error) {
	ref, err := parsePolicyARN(arn)
	if err != nil {
		return nil, err
	}
	var m *Managed
	switch ref.owner {
	case awsOwner:
		m = d.s.named[ref.name]
	case d.number:
		m, err = rows.Get[Managed](t, ref.key())
	}
	if err == nil && (m == nil || m.ARN() != arn) {
		err = refuse(NoSuchEntity, "Policy %s does not exist or is not attachable.", arn)
	}
	return m, err
}

// own is like managed, but only for policies that the account can change.
func (d *Directory) own(t *rows.Tx, arn string) (*Managed, error) {
	m, err := d.managed(t, arn)
	if err == nil && m.Owner == awsOwner {
		return nil, refuse(InvalidInput, "Cannot perform the operation on the protected policy %s.", arn)
	}
	return m, err
}

// size returns the number of characters in a document, without white space.
func size(text string) (n int) {
	for _, c := range text {
		if !unicode.IsSpace(c) {
			n++
		}
	}
	return n
}

// spaceFactor limits the white space in policies, which AWS does not count. Including white space, a policy can be at
// most this many times as long as its limit. This limits the size of rows and of pages of rows.
const spaceFactor = 4

// checkSize returns an error if the total size of the policies is too large.
func checkSize(max int, quota string, texts ...string) error {
	chars, bytes := 0, 0
	for _, text := range texts {
		chars, bytes = chars+size(text), bytes+len(text)
	}
	switch {
	case chars > max:
		return refuse(LimitExceeded, "Cannot exceed quota for %s: %d", quota, max)
	case bytes > spaceFactor*max:
		return refuse(LimitExceeded, "Cannot exceed quota for %s: %d, and with white space %d", quota, max, spaceFactor*max)
	}
	return nil
}

func checkText(text string) error {
	if len(text) > documentBytesMax || !utf8.ValidString(text) {
		return refuse(ValidationError, "The specified value for policyDocument is invalid: it is UTF-8 of at most %d bytes", documentBytesMax)
	}
	return nil
}

// checkIdentityPolicy rejects a document that is not an identity policy. Like AWS, it accepts actions that do not
// exist. It logs them, because a Deny of such an action denies nothing.
func (d *Directory) checkIdentityPolicy(name, text string) error {
	if err := checkText(text); err != nil {
		return err
	}
	p, err := policy.ParseIdentity([]byte(text))
	if err == nil {
		err = p.Unsupported()
	}
	if err != nil {
		return Malformed(err)
	}
	for _, doubt := range p.Named("policy " + name).Warnings() {
		d.s.cfg.Logger.Warn("part of policy has no effect", "account", d.number, "why", doubt)
	}
	return nil
}

func (d *Directory) checkManaged(name, text string) error {
	if err := d.checkIdentityPolicy(name, text); err != nil {
		return err
	}
	return checkSize(ManagedPolicyMax, "PolicySize", text)
}

// CreatePolicy creates a managed policy with its first version.
func (d *Directory) CreatePolicy(ctx context.Context, name, path, description, text string, tags []Tag) (*Managed, error) {
	if path == "" {
		path = "/"
	}
	now := d.s.Now()
	m := &Managed{Owner: d.number, ID: draw(idPolicy, idBytes), Name: name, Path: path, Description: description, Created: now, Updated: now,
		Default: 1, Last: 1, Versions: []Version{{Number: 1, Created: now, Text: text}}}
	err := checkName("policyName", name, policyNameMax)
	for _, check := range []func() error{
		func() error { return checkPath(path) },
		func() error { return checkDescription(description) },
		func() error { m.Tags, err = tagged(nil, tags); return err },
		func() error { return d.checkManaged(name, text) },
	} {
		if err == nil {
			err = check()
		}
	}
	if err != nil {
		return nil, err
	}
	return m, d.s.change(ctx, func(t *rows.Tx) error {
		other, err := rows.Get[Managed](t, m.ref().key())
		if err != nil {
			return err
		}
		if other != nil {
			return refuse(EntityAlreadyExists, "A policy called %s already exists. Duplicate names are not allowed.", name)
		}
		if err := d.count(t, countPolicies, 1, PoliciesMax); err != nil {
			return err
		}
		return t.Put(m.ref().key(), m)
	})
}

// Policy returns a managed policy by its ARN.
func (d *Directory) Policy(ctx context.Context, arn string) (m *Managed, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		if m, err = d.managed(t, arn); err != nil {
			return err
		}
		m, err = d.withUses(t, m)
		return err
	})
	return m, err
}

func (d *Directory) withUses(t *rows.Tx, m *Managed) (*Managed, error) {
	n, err := rows.GetOrNew[usesRow](t, m.ref().usesKey(d.number))
	if err != nil {
		return nil, err
	}
	used := *m
	used.Attached, used.Bounding = n.Attached, n.Bounding
	return &used, nil
}

// PolicyFilter selects managed policies.
type PolicyFilter struct {
	Page
	Local, AWS         bool // the account's own policies, AWS managed policies
	Attached, Bounding bool // only policies that are used this way; either way if both are set
}

func (f *PolicyFilter) wants(m *Managed) bool {
	used := !f.Attached && !f.Bounding || f.Attached && m.Attached > 0 || f.Bounding && m.Bounding > 0
	return used && strings.HasPrefix(m.Path, f.PathPrefix)
}

// Policies returns managed policies sorted by name: first the account's own, then the AWS managed ones.
func (d *Directory) Policies(ctx context.Context, f PolicyFilter) (list []*Managed, next string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		owner, after, _ := strings.Cut(f.After, "/")
		list, next = nil, ""
		bytes := 0
		take := func(m *Managed) (bool, error) {
			used, err := d.withUses(t, m)
			if errs.Is(err, errs.Corrupt) {
				d.s.damaged("the uses of "+m.ARN(), err)
				used, err = m, nil
			}
			if err != nil || !f.wants(used) {
				return true, err
			}
			if len(list) == f.Max || bytes >= pageBytesMax {
				return false, nil
			}
			list = append(list, used)
			for _, v := range m.Versions {
				bytes += len(v.Text) + len(v.Source)
			}
			return true, nil
		}
		if f.Local && owner != awsOwner {
			next, err = each(t, policiesPrefix(d.number), after, func(key string, row []byte) (bool, error) {
				m := &Managed{}
				if err := decode(key, row, m); err != nil {
					d.s.damaged(key, err)
					return true, nil
				}
				return take(m)
			})
			if err != nil || next != "" {
				next = "own/" + next
				return err
			}
			after = ""
		}
		if f.AWS {
			next, err = d.s.eachNamed(after, take)
		}
		return err
	})
	return list, next, err
}

// eachNamed calls take for the AWS managed policies by name, as each does for rows.
func (s *Service) eachNamed(after string, take func(*Managed) (bool, error)) (next string, err error) {
	for _, name := range s.names {
		if name <= after {
			continue
		}
		took, err := take(s.named[name])
		if err != nil || !took {
			return awsOwner + "/" + after, err
		}
		after = name
	}
	return "", nil
}

// updatePolicy changes a managed policy of the account.
func (d *Directory) updatePolicy(ctx context.Context, arn string, fn func(*Managed) error) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		m, err := d.own(t, arn)
		if err == nil {
			err = fn(m)
		}
		if err != nil {
			return err
		}
		m.Updated = d.s.Now()
		return t.Put(m.ref().key(), m)
	})
}

// CreateVersion adds a version to a managed policy. If isDefault is set, that version takes effect.
func (d *Directory) CreateVersion(ctx context.Context, arn, text string, isDefault bool) (v Version, err error) {
	if err := d.checkManaged(arn, text); err != nil {
		return v, err
	}
	err = d.updatePolicy(ctx, arn, func(m *Managed) error {
		if len(m.Versions) >= VersionsMax {
			return refuse(LimitExceeded, "A managed policy can have up to %d versions. Before you create a new version, you must delete an existing version.", VersionsMax)
		}
		m.Last++
		v = Version{Number: m.Last, Created: d.s.Now(), Text: text}
		m.Versions = append(m.Versions, v)
		if isDefault {
			m.Default = v.Number
		}
		return nil
	})
	return v, err
}

func noVersion(arn, id string) error {
	return refuse(NoSuchEntity, "Policy %s version %s does not exist or is not attachable.", arn, id)
}

// Find returns a version by its ID. NoSuchEntity: there is none.
func (m *Managed) Find(id string) (*Version, error) {
	v := m.Version(id)
	if v == nil {
		return nil, noVersion(m.ARN(), id)
	}
	return v, nil
}

// DeleteVersion removes a version that is not the one in effect.
func (d *Directory) DeleteVersion(ctx context.Context, arn, id string) error {
	return d.updatePolicy(ctx, arn, func(m *Managed) error {
		v := m.Version(id)
		switch {
		case v == nil:
			return noVersion(arn, id)
		case v.Number == m.Default:
			return refuse(DeleteConflict, "Cannot delete the default version of a policy.")
		}
		m.Versions = slices.DeleteFunc(m.Versions, func(v Version) bool { return v.ID() == id })
		return nil
	})
}

// SetDefaultVersion selects the version that is in effect.
func (d *Directory) SetDefaultVersion(ctx context.Context, arn, id string) error {
	return d.updatePolicy(ctx, arn, func(m *Managed) error {
		v := m.Version(id)
		if v == nil {
			return noVersion(arn, id)
		}
		m.Default = v.Number
		return nil
	})
}

// TagPolicy adds tags.
func (d *Directory) TagPolicy(ctx context.Context, arn string, tags []Tag) error {
	return d.updatePolicy(ctx, arn, func(m *Managed) (err error) {
		m.Tags, err = tagged(m.Tags, tags)
		return err
	})
}

// UntagPolicy removes tags.
func (d *Directory) UntagPolicy(ctx context.Context, arn string, keys []string) error {
	return d.updatePolicy(ctx, arn, func(m *Managed) error {
		m.Tags = untagged(m.Tags, keys)
		return nil
	})
}

// DeletePolicy removes a managed policy that is not in use and has only one version.
func (d *Directory) DeletePolicy(ctx context.Context, arn string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		m, err := d.own(t, arn)
		if err != nil {
			return err
		}
		used, err := d.withUses(t, m)
		switch {
		case err != nil:
			return err
		case used.Attached > 0 || used.Bounding > 0:
			return refuse(DeleteConflict, "Cannot delete a policy attached to entities.")
		case len(m.Versions) > 1:
			return refuse(DeleteConflict, "This policy has more than one version. Before you delete a policy, you must delete the policy's versions. The default version is deleted with the policy.")
		}
		if err := t.Remove(m.ref().key()); err != nil {
			return err
		}
		if err := t.Remove(m.ref().usesKey(d.number)); err != nil {
			return err
		}
		return d.count(t, countPolicies, -1, 0)
	})
}

// PolicyWarnings describes the parts of an identity policy that have no effect. A policy that is malformed or too large
// has none, because storing it fails with the reason.
func PolicyWarnings(text string) []string {
	if checkSize(InlinePoliciesMax(KindRole), "PolicySize", text) != nil {
		return nil
	}
	p, err := policy.ParseIdentity([]byte(text))
	if err != nil {
		return nil
	}
	return p.Named("the policy").Warnings()
}
