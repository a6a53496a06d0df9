package miniopolicy

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// Directory shows the identities of an account as MinIO has them, and changes them. It does not authorize: that is the
// caller's task.
//
//	MinIO            cairn
//	user             a user with one access key, which is its name in MinIO; disabled: its keys are inactive
//	group            a group
//	policy           a managed policy; a canned one is created when it is first attached
//	service account  a user with iam.ServiceAccount
//
// Names are those of MinIO. If IAM does not allow a name, or has it in another case, the name in IAM ends with a hash.
// Errors are those of package iam: errs.NotFound for anything that does not exist.
type Directory struct {
	d            *iam.Directory
	listBytesMax int64 // 0: no limit
}

// NewDirectory returns the view of an account's identities.
func NewDirectory(d *iam.Directory) Directory { return Directory{d: d} }

// Within returns a Directory whose lists of all users or policies fail with errs.Busy if they exceed about this many
// bytes. MinIO's protocol has no pages, so a single list could otherwise take all memory.
func (m Directory) Within(listBytesMax int64) Directory {
	m.listBytesMax = listBytesMax
	return m
}

// entryBytes is the size of a list's entry without its documents.
const entryBytes = 128

// checkList returns an error if a list with this many entries and bytes of documents is too large.
func (m Directory) checkList(entries, documentBytes int) error {
	if m.listBytesMax > 0 && int64(entries*entryBytes+documentBytes) > m.listBytesMax {
		return errs.New(errs.Busy, "", "", "the list is too large for this server's memory: use IAM, which returns it in pages, or give "+
			"the server more memory")
	}
	return nil
}

// nameMax is the length of the longest name that all kinds of IAM allow.
const nameMax = 64

// candidateNames returns the names that something can have in IAM, the preferred one first.
func candidateNames(name string) []string {
	plain := strings.Map(func(c rune) rune {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.ContainsRune("+=,.@_-", c) {
			return c
		}
		return '_'
	}, name)
	sum := sha256.Sum256([]byte(name))
	suffix := "-" + hex.EncodeToString(sum[:6])
	hashed := plain[:min(len(plain), nameMax-len(suffix))] + suffix
	if plain != name || len(name) > nameMax {
		return []string{hashed}
	}
	return []string{name, hashed}
}

// lookup finds something by its name in MinIO. get reads it by a name in IAM, and returns its name in MinIO. If it does
// not exist, the error is NotFound, and free is the name for creating it.
func lookup[T any](what, name string, get func(string) (*T, string, error)) (found *T, free string, err error) {
	if name == "" {
		return nil, "", errs.Newf(errs.InvalidArgument, "", "", "the name of the %s is empty", what)
	}
	for _, own := range candidateNames(name) {
		switch v, called, err := get(own); {
		case errs.Is(err, errs.NotFound):
			if free == "" {
				free = own
			}
		case err != nil:
			return nil, "", err
		case called == name:
			return v, "", nil
		}
	}
	if free == "" {
		return nil, "", errs.Newf(errs.InvalidState, "", name, "the name is taken by another %s", what)
	}
	return nil, free, errs.Newf(errs.NotFound, "", name, "the %s does not exist", what)
}

// NameOf returns the name of a user or group in MinIO.
func NameOf(e *iam.Entity) string {
	if e.Original != "" {
		return e.Original
	}
	return e.Name
}

func (m Directory) entity(ctx context.Context, kind iam.Kind, name string) (e *iam.Entity, free string, err error) {
	return lookup(string(kind), name, func(own string) (*iam.Entity, string, error) {
		e, err := m.d.Get(ctx, kind, own)
		if err != nil {
			return nil, "", err
		}
		return e, NameOf(e), nil
	})
}

// Entity returns the user, service account or group of IAM that has a name in MinIO, for decisions about permissions.
// With NotFound, it returns the entity that would be created.
func (m Directory) Entity(ctx context.Context, kind iam.Kind, name string) (*iam.Entity, error) {
	e, free, err := m.entity(ctx, kind, name)
	if free != "" {
		e = &iam.Entity{Kind: kind, Account: m.d.Number(), Name: free, Path: "/", Original: name}
	}
	return e, err
}

// pageSize is the number of entities that are read in one step.
const pageSize = 1000

// each calls fn for all entities of a kind.
func (m Directory) each(ctx context.Context, kind iam.Kind, fn func(*iam.Entity) error) error {
	for p := (iam.Page{Max: pageSize}); ; {
		list, next, err := m.d.List(ctx, kind, p)
		if err != nil {
			return err
		}
		for _, e := range list {
			if err := fn(e); err != nil && !errs.Is(err, errs.NotFound) { // it was deleted in the meantime
				return err
			}
		}
		if p.After = next; next == "" {
			return nil
		}
	}
}

func exists(what, name string) error {
	return errs.Newf(errs.InvalidState, "", name, "a %s with this name already exists", what)
}
