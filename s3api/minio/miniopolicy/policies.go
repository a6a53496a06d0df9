package miniopolicy

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// Policy is a named policy.
type Policy struct {
	Name             string
	Document         string // as MinIO's client sent it, or Text if it was written for cairn
	Text             string // as cairn evaluates it
	ARN              string // "": a canned policy that was never attached
	Created, Updated time.Time
}

func policyOf(p *iam.Managed) Policy {
	out := Policy{Name: cmp.Or(p.Original, p.Name), ARN: p.ARN(), Created: p.Created, Updated: p.Updated}
	for _, v := range p.Versions {
		if v.Number == p.Default {
			out.Document, out.Text = cmp.Or(v.Source, v.Text), v.Text
		}
	}
	return out
}

func cannedPolicy(name string) (Policy, error) {
	t, err := Translate([]byte(canned()[name]))
	return Policy{Name: name, Document: canned()[name], Text: t.Text}, err
}

func (m Directory) managed(ctx context.Context, name string) (p *iam.Managed, free string, err error) {
	return lookup("policy", name, func(own string) (*iam.Managed, string, error) {
		p, err := m.d.PolicyNamed(ctx, own)
		if err != nil {
			return nil, "", err
		}
		return p, cmp.Or(p.Original, p.Name), nil
	})
}

// Policy returns a policy.
func (m Directory) Policy(ctx context.Context, name string) (Policy, error) {
	p, _, err := m.managed(ctx, name)
	switch {
	case err == nil:
		return policyOf(p), nil
	case errs.Is(err, errs.NotFound) && IsCanned(name):
		return cannedPolicy(name)
	}
	return Policy{}, err
}

// Policies returns the account's own policies and the canned ones, sorted by name.
func (m Directory) Policies(ctx context.Context) (all []Policy, err error) {
	missing, bytes := canned(), 0
	for f := (iam.PolicyFilter{Max: pageSize, Local: true}); ; {
		list, next, err := m.d.Policies(ctx, f)
		if err != nil {
			return nil, err
		}
		for _, p := range list {
			all = append(all, policyOf(p))
			delete(missing, all[len(all)-1].Name)
			bytes += len(all[len(all)-1].Document)
		}
		if err := m.checkList(len(all), bytes); err != nil {
			return nil, err
		}
		if f.After = next; next == "" {
			break
		}
	}
	for name := range missing {
		p, err := cannedPolicy(name)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b Policy) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// PutPolicy creates or replaces a policy from a document of MinIO. It returns the notes of the translation.
func (m Directory) PutPolicy(ctx context.Context, name string, doc []byte) (notes []string, err error) {
	t, err := Translate(doc)
	if err != nil {
		return nil, err
	}
	p, own, err := m.managed(ctx, name)
	if p != nil {
		own = p.Name
	} else if own == "" {
		return nil, err
	}
	_, err = m.d.AdoptPolicy(ctx, own, name, t.Text, string(withoutBOM(doc)), p != nil)
	return t.Notes, err
}

// RemovePolicy removes a policy that is not attached.
func (m Directory) RemovePolicy(ctx context.Context, name string) error {
	p, _, err := m.managed(ctx, name)
	switch {
	case errs.Is(err, errs.NotFound) && IsCanned(name):
		return errs.New(errs.InvalidArgument, "", name, "a built-in policy cannot be removed")
	case err != nil:
		return err
	}
	return m.d.DeletePolicy(ctx, p.ARN())
}

// arns returns the ARNs of policies. It creates the canned ones among them. The name of an AWS managed policy stands
// for that policy, unless the account has one with this name.
func (m Directory) arns(ctx context.Context, policies []string) (arns []string, err error) {
	for _, name := range policies {
		p, _, err := m.managed(ctx, name)
		if errs.Is(err, errs.NotFound) && IsCanned(name) {
			if _, err = m.PutPolicy(ctx, name, []byte(canned()[name])); err == nil || errs.Is(err, errs.InvalidState) { // another request was faster
				p, _, err = m.managed(ctx, name)
			}
		} else if errs.Is(err, errs.NotFound) {
			if aws, awsErr := m.d.Policy(ctx, "arn:aws:iam::aws:policy/"+name); awsErr == nil {
				p, err = aws, nil
			}
		}
		if err != nil {
			return nil, err
		}
		arns = append(arns, p.ARN())
	}
	return arns, nil
}

// attached returns the names of an entity's managed policies, sorted.
func (m Directory) attached(ctx context.Context, e *iam.Entity) (list []string, err error) {
	for _, arn := range e.Attached {
		p, err := m.d.Policy(ctx, arn)
		if err != nil {
			return nil, err
		}
		list = append(list, cmp.Or(p.Original, p.Name))
	}
	return sorted(list), nil
}

// Attach attaches policies to a user or group, all or none. It returns those that were not attached before.
func (m Directory) Attach(ctx context.Context, kind iam.Kind, name string, policies []string) (changed []string, err error) {
	e, arns, err := m.policyHolder(ctx, kind, name, policies)
	if err != nil {
		return nil, err
	}
	return filterAttached(policies, arns, e, false), m.d.ChangeAttached(ctx, kind, e.Name, nil, arns)
}

// Detach detaches policies from a user or group, all or none. It returns those that were attached before.
func (m Directory) Detach(ctx context.Context, kind iam.Kind, name string, policies []string) (changed []string, err error) {
	e, arns, err := m.policyHolder(ctx, kind, name, policies)
	if err != nil {
		return nil, err
	}
	return filterAttached(policies, arns, e, true), m.d.ChangeAttached(ctx, kind, e.Name, arns, nil)
}

// SetPolicies replaces the managed policies of a user or group in one step.
func (m Directory) SetPolicies(ctx context.Context, kind iam.Kind, name string, policies []string) error {
	e, arns, err := m.policyHolder(ctx, kind, name, policies)
	if err != nil {
		return err
	}
	return m.d.ChangeAttached(ctx, kind, e.Name, e.Attached, arns)
}

// policyHolder returns a user or group, and the ARNs of policies for it.
func (m Directory) policyHolder(ctx context.Context, kind iam.Kind, name string,
	policies []string) (e *iam.Entity, arns []string, err error) {
	if kind == iam.KindUser {
		e, err = m.user(ctx, name)
	} else {
		e, _, err = m.entity(ctx, kind, name)
	}
	if err == nil {
		arns, err = m.arns(ctx, policies)
	}
	return e, arns, err
}

// filterAttached returns the policies that are attached to an entity, or those that are not.
func filterAttached(policies, arns []string, e *iam.Entity, attached bool) (list []string) {
	for i, arn := range arns {
		if slices.Contains(e.Attached, arn) == attached {
			list = append(list, policies[i])
		}
	}
	return sorted(list)
}
