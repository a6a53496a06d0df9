package model

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// secretWord is in the names, the metadata and the data of all objects of a ledger, and in the secret key of their store.
const secretWord = "secret-of-"

// The buckets of a ledger.
const (
	ledgerVersioned   = secretWord + "docs"
	ledgerUnversioned = secretWord + "logs"
)

// The classes that go to a tier.
const (
	tierClass    = "GLACIER_IR"
	archiveClass = "GLACIER"
)

// ledger is the reference of a store in an off-site history. Unlike reference, it has no doubts: its store has no fault
// during a write, and no other site.
type ledger []ledgerEntry

// ledgerEntry is a version or a delete marker.
type ledgerEntry struct {
	bucket, key, id string
	size            int    // unique; 0: a delete marker
	class           string // empty: STANDARD
	aging           bool   // a lifecycle rule moves it to tierClass

	written    span
	deleted    span // zero: it exists
	tierBucket string
	tiered     time.Time // when a read first came from the tier; zero: it may be local
}

// span is a time within which something has happened.
type span struct{ from, to time.Time }

func (s span) before(other span) bool { return s.to.Before(other.from) }

func (e ledgerEntry) String() string {
	return fmt.Sprintf("%s/%s (%d bytes, class %q)", e.bucket, e.key, e.size, e.class)
}

func (e ledgerEntry) exists() bool { return e.deleted == span{} }

// movable reports whether the data belongs to a tier while there is one. Small objects stay in their rows.
func (e ledgerEntry) movable() bool { return (e.class != "" || e.aging) && e.size > 1<<10 }

// content cannot be compressed, so a missing encryption leaves the word readable.
func (e ledgerEntry) content() []byte {
	p := content(e.size)
	for at := 0; at < len(p); at += 4 << 10 {
		copy(p[at:], secretWord)
	}
	return p
}

func (e ledgerEntry) matches(listed entry) bool {
	return listed.Key == e.key && listed.VersionID == e.id && listed.Size == e.size
}

func (e ledgerEntry) request(method string) request {
	return request{method: method, bucket: e.bucket, key: e.key, query: query("versionId", e.id)}
}

// heldBy returns the entries that a site lists. Each version must be present or absent as at some moment of a span.
// Otherwise, the run ends with the check.
func (l ledger) heldBy(s *site, at span, check Check) (held ledger) {
	w := s.world
	for _, bucket := range []string{ledgerVersioned, ledgerUnversioned} {
		var byKey map[string][]entry
		var err error
		if !eventually(startTimeout, func() bool { byKey, err = s.listVersions(bucket); return err == nil }) {
			w.violate(NoService, "%s cannot list %s: %v", s.name, bucket, err)
		}
		for _, e := range filter(l, func(e ledgerEntry) bool { return e.bucket == bucket }) {
			i := slices.IndexFunc(byKey[e.key], e.matches)
			required := e.written.before(at) && (e.exists() || at.before(e.deleted))
			forbidden := at.before(e.written) || (!e.exists() && e.deleted.before(at))
			if i < 0 && required {
				w.violate(check, "%s lacks %v", s.name, e)
			}
			if i < 0 || forbidden {
				continue
			}
			if i != len(byKey[e.key])-1 {
				w.violate(WrongOrder, "%s lists %v before %+v", s.name, e, byKey[e.key][i+1])
			}
			if listed := byKey[e.key][i]; e.class != "" && listed.StorageClass != e.class {
				w.violate(WrongData, "%s lists %v in the class %s", s.name, e, listed.StorageClass)
			}
			byKey[e.key], e.deleted = byKey[e.key][:i], span{}
			held = append(held, e)
		}
		for _, key := range sortedKeys(byKey) {
			if len(byKey[key]) > 0 {
				w.violate(check, "%s has %+v in %s, which did not exist at that time", s.name, byKey[key], bucket)
			}
		}
	}
	return held
}

// readEntry reads an object, and a range of it. Any byte that arrives must be right.
func (s *site) readEntry(e ledgerEntry) error {
	if e.size == 0 || e.class == archiveClass {
		return nil
	}
	return s.readRestored(e)
}

// readRestored is readEntry for an object of any class.
func (s *site) readRestored(e ledgerEntry) error {
	want, r := e.content(), e.request(http.MethodGet)
	resp, err := s.send(r)
	if !bytes.HasPrefix(want, resp.body) || (err == nil && len(resp.body) < len(want)) {
		s.world.violate(WrongData, "%s returns %d other bytes for %v", s.name, len(resp.body), e)
	}
	if err != nil {
		return err
	}
	if resp.header.Get("ETag") != fmt.Sprintf(`"%x"`, md5.Sum(want)) || resp.header.Get("X-Amz-Meta-Note") != e.key {
		s.world.violate(WrongData, "%s returns other headers for %v: %v", s.name, e, resp.header)
	}
	from, to := e.size/2, e.size-e.size/7
	r.header = map[string]string{"Range": fmt.Sprintf("bytes=%d-%d", from, to-1)}
	if resp, err = s.send(r); err == nil && !bytes.Equal(resp.body, want[from:to]) {
		s.world.violate(WrongData, "%s returns other bytes for a range of %v", s.name, e)
	}
	return err
}
