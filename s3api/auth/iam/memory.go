package iam

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// memory remembers values that were made from rows. A value is valid while the mark of the configuration is the same.
// After that, it stays valid if none of its rows has changed.
type memory struct {
	mu    sync.RWMutex
	found map[string]*found
	none  map[string]bool // keys for which there was nothing when the mark was noneMark
	// noneMark is separate from the marks of the found values, so that a client that guesses keys does not displace them.
	noneMark uint64
}

const (
	foundMax = 20_000
	noneMax  = 10_000
)

type found struct {
	value any
	rows  []rows.Seen
	mark  atomic.Uint64
}

func (m *memory) get(what string, mark uint64, leased bool) (f *found, holds, none bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f = m.found[what]
	return f, leased && f != nil && f.mark.Load() == mark, leased && m.noneMark == mark && m.none[what]
}

func (m *memory) put(what string, f *found, mark uint64, most int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f == nil {
		delete(m.found, what)
		if m.none == nil || m.noneMark != mark || len(m.none) >= noneMax {
			m.none, m.noneMark = map[string]bool{}, mark
		}
		m.none[what] = true
		return
	}
	if m.found == nil {
		m.found = map[string]*found{}
	}
	if len(m.found) >= most {
		n := 0
		for k := range m.found { // arbitrary ones: a map has no order
			if delete(m.found, k); n > most/8 {
				break
			}
			n++
		}
	}
	f.mark.Store(mark)
	m.found[what] = f
}

// recall returns a remembered value that is still valid, for lookups at every request. known is false if the value must
// be looked up. A known nil means that there is none.
func recall[T any](m *memory, meta Meta, what string) (v *T, known bool) {
	mark, leased := meta.ConfigMark()
	f, holds, none := m.get(what, mark, leased)
	if holds {
		return f.value.(*T), true
	}
	return nil, none
}

// remember returns the value that find creates from rows, remembered or new. nil means that there is none. It does not
// remember errors.
func remember[T any](ctx context.Context, s *Service, what string, find func(*rows.Tx) (*T, error)) (*T, error) {
	return rememberIn(ctx, s, &s.found, what, find)
}

func rememberIn[T any](ctx context.Context, s *Service, m *memory, what string, find func(*rows.Tx) (*T, error)) (*T, error) {
	mark, leased := s.cfg.Meta.ConfigMark()
	old, holds, none := m.get(what, mark, leased)
	switch {
	case holds:
		return old.value.(*T), nil
	case none:
		return nil, nil
	}
	var now *found
	err := s.view(ctx, func(t *rows.Tx) error {
		now = nil
		if old != nil {
			if same, err := t.Unchanged(old.rows); err != nil {
				return err
			} else if same {
				now = old
				return nil
			}
		}
		v, err := find(t)
		if err != nil || v == nil {
			return err
		}
		now = &found{value: v, rows: t.Seen()}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if leased {
		m.put(strings.Clone(what), now, mark, min(foundMax, s.cacheBytes()/foundBytes)) // an access key is a part of its request
	}
	if now == nil {
		return nil, nil
	}
	return now.value.(*T), nil
}

// compiled remembers compiled policies by name and text, so that all identities with the same managed policy share it.
type compiled struct {
	mu    sync.Mutex
	m     map[string]*policy.Policy
	bytes int // total length of the texts
}

const (
	cacheBytesDefault = 128 << 20
	compiledPerByte   = 4       // estimate for each byte of a policy's text
	foundBytes        = 2 << 10 // estimate for an identity, without its policies
)

func (s *Service) cacheBytes() int { return int(cmp.Or(s.cfg.CacheBytes, cacheBytesDefault)) }

// policyOf compiles a policy of an identity. Denials refer to it by name. A policy that cannot be parsed denies
// everything.
func (s *Service) policyOf(name, text string) *policy.Policy {
	return s.compile(name, text, policy.ParseIdentity)
}

// trustOf compiles the trust policy of a role.
func (s *Service) trustOf(role, text string) *policy.Policy {
	return s.compile("the trust policy of "+role, text, policy.ParseTrust)
}

func (s *Service) compile(name, text string, parse func([]byte) (*policy.Policy, error)) *policy.Policy {
	c, key := &s.compiled, name+"\x00"+text
	c.mu.Lock()
	p := c.m[key]
	c.mu.Unlock()
	if p != nil {
		return p
	}
	p, err := parse([]byte(text))
	if err != nil {
		s.damaged(name, err)
		return policy.Broken()
	}
	p = p.Named(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.m == nil || c.bytes+len(key) > s.cacheBytes()/compiledPerByte {
		c.m, c.bytes = map[string]*policy.Policy{}, 0
	}
	if c.m[key] == nil {
		c.m[key], c.bytes = p, c.bytes+len(key)
	}
	return p
}

func notFound(what, why string) error { return errs.New(errs.NotFound, "iam", what, why) }
