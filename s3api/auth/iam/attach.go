package iam

import (
	"context"
	"slices"
	"strings"

	"cairn/s3api/objects/rows"
)

// Users returns the entities that use a managed policy. attached and bounding select the use; if neither is set, any
// counts.
func (d *Directory) Users(ctx context.Context, arn string, attached, bounding bool, kinds []Kind, p Page) (list []*Entity, next string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		m, err := d.managed(t, arn)
		if err != nil {
			return err
		}
		prefix, ids := m.ref().usersPrefix(d.number), []string{}
		next, err = each(t, prefix, p.After, func(key string, row []byte) (bool, error) {
			use := &userRow{}
			if err := decode(key, row, use); err != nil {
				d.s.damaged(key, err)
				return true, nil
			}
			id := key[len(prefix):]
			if (attached || bounding) && !(attached && use.Attached || bounding && use.Bounding) ||
				!slices.ContainsFunc(kinds, func(k Kind) bool { return strings.HasPrefix(id, k.id()) }) {
				return true, nil
			}
			if len(ids) == p.Max {
				return false, nil
			}
			ids = append(ids, id)
			return true, nil
		})
		if err != nil {
			return err
		}
		list, err = d.entities(t, ids)
		list = slices.DeleteFunc(list, func(e *Entity) bool { return !strings.HasPrefix(e.Path, p.PathPrefix) })
		return err
	})
	return list, next, err
}

// use changes how an entity uses a managed policy. If fn ends that use, the policy itself may no longer exist.
func (d *Directory) use(t *rows.Tx, ref policyRef, e *Entity, fn func(*userRow)) error {
	key := ref.usersPrefix(d.number) + e.ID
	row, err := rows.GetOrNew[userRow](t, key)
	if err != nil {
		return err
	}
	n, err := rows.GetOrNew[usesRow](t, ref.usesKey(d.number))
	if err != nil {
		return err
	}
	before := *row
	fn(row)
	n.Attached += one(row.Attached) - one(before.Attached)
	n.Bounding += one(row.Bounding) - one(before.Bounding)
	if err := t.Put(ref.usesKey(d.number), n); err != nil {
		return err
	}
	if *row == (userRow{}) {
		return t.Remove(key)
	}
	return t.Put(key, row)
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}

// bound sets the permissions boundary of an entity to a managed policy. "" removes the boundary.
func (d *Directory) bound(t *rows.Tx, e *Entity, arn string) error {
	if e.Boundary == arn {
		return nil
	}
	if e.Boundary != "" {
		ref, err := parsePolicyARN(e.Boundary)
		if err == nil {
			err = d.use(t, ref, e, func(r *userRow) { r.Bounding = false })
		}
		if err != nil {
			return err
		}
	}
	if e.Boundary = arn; arn == "" {
		return nil
	}
	m, err := d.managed(t, arn)
	if err != nil {
		return err
	}
	return d.use(t, m.ref(), e, func(r *userRow) { r.Bounding = true })
}

// SetBoundary sets the permissions boundary of a user or role to a managed policy.
func (d *Directory) SetBoundary(ctx context.Context, kind Kind, name, arn string) error {
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error { return d.bound(t, e, arn) })
}

// RemoveBoundary removes the permissions boundary of a user or role. NoSuchEntity: there is none.
func (d *Directory) RemoveBoundary(ctx context.Context, kind Kind, name string) error {
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error {
		if e.Boundary == "" {
			return refuse(NoSuchEntity, "The %s with name %s has no permissions boundary.", kind, name)
		}
		return d.bound(t, e, "")
	})
}

// Attach attaches a managed policy to an entity. It has no effect if the policy is already attached.
func (d *Directory) Attach(ctx context.Context, kind Kind, name, arn string) error {
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error { return d.attach(t, e, arn, AttachedMax) })
}

func (d *Directory) attach(t *rows.Tx, e *Entity, arn string, quota int) error {
	m, err := d.managed(t, arn)
	switch {
	case err != nil:
		return err
	case slices.Contains(e.Attached, arn):
		return nil
	case len(e.Attached) >= quota:
		return refuse(LimitExceeded, "Cannot exceed quota for managed policies attached to a %s: %d", e.Kind, quota)
	}
	e.Attached = append(e.Attached, arn)
	return d.use(t, m.ref(), e, func(r *userRow) { r.Attached = true })
}

// Detach detaches a managed policy from an entity. NoSuchEntity: it is not attached.
func (d *Directory) Detach(ctx context.Context, kind Kind, name, arn string) error {
	if _, err := parsePolicyARN(arn); err != nil {
		return err
	}
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error { return d.detach(t, e, arn) })
}

func (d *Directory) detach(t *rows.Tx, e *Entity, arn string) error {
	ref, err := parsePolicyARN(arn)
	if err != nil {
		return err
	}
	i := slices.Index(e.Attached, arn)
	if i < 0 {
		return refuse(NoSuchEntity, "Policy %s was not found.", arn)
	}
	e.Attached = slices.Delete(e.Attached, i, i+1)
	return d.use(t, ref, e, func(r *userRow) { r.Attached = false })
}

func inlineIndex(e *Entity, name string) (int, bool) {
	return slices.BinarySearchFunc(e.Inline, name, func(doc Document, name string) int { return strings.Compare(doc.Name, name) })
}

// PutInline adds an inline policy to an entity, or replaces the one with the same name.
func (d *Directory) PutInline(ctx context.Context, kind Kind, name, policyName, text string) error {
	if err := checkName("policyName", policyName, policyNameMax); err != nil {
		return err
	}
	if err := d.checkIdentityPolicy(policyName+" of "+string(kind)+" "+name, text); err != nil {
		return err
	}
	return d.update(ctx, kind, name, func(_ *rows.Tx, e *Entity) error {
		if i, there := inlineIndex(e, policyName); there {
			e.Inline[i].Text = text
		} else {
			e.Inline = slices.Insert(e.Inline, i, Document{policyName, text})
		}
		var texts []string
		for _, doc := range e.Inline {
			texts = append(texts, doc.Text)
		}
		return checkSize(InlinePoliciesMax(kind), kind.Title()+"PolicySize", texts...)
	})
}

// InlinePolicy returns an inline policy by its name.
func (e *Entity) InlinePolicy(name string) (string, error) {
	i, there := inlineIndex(e, name)
	if !there {
		return "", refuse(NoSuchEntity, "The %s policy with name %s cannot be found.", e.Kind, name)
	}
	return e.Inline[i].Text, nil
}

// DeleteInline removes an inline policy.
func (d *Directory) DeleteInline(ctx context.Context, kind Kind, name, policyName string) error {
	return d.update(ctx, kind, name, func(_ *rows.Tx, e *Entity) error {
		if _, err := e.InlinePolicy(policyName); err != nil {
			return err
		}
		i, _ := inlineIndex(e, policyName)
		e.Inline = slices.Delete(e.Inline, i, i+1)
		return nil
	})
}
