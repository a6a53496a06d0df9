package site

import "cairn/s3api/objects/rows"

// cairn 0.6.0 has no write-back that waits: with --no-write-back, it discards the queue. But it sends nothing to a cairn
// site that does not show the registered ID, and keeps the queue, while its import reads from a site of any kind. So a
// barred old store is stored as a cairn site with one of these IDs. Only 0.6.0 sees that: the Registry returns the real site.
const (
	barredID = "waits-for-import-switched"
	// barredUnencryptedID stands for Site.AllowUnencrypted, which a cairn site must not have.
	barredUnencryptedID = barredID + "-unencrypted"
)

// BarOldStore sets whether cairn 0.6.0 is kept from writing to the old store of an import, if there is one. In that
// release, a repeated 'cairn import start' lifts the bar.
func BarOldStore(t *rows.Tx, barred bool) error {
	stored, err := rows.Get[row](t, prefix+OldStore)
	if err != nil || stored == nil || stored.isBarred() == barred {
		return err
	}
	stored.Site = stored.realSite()
	if barred {
		stored.bar()
	}
	return t.Put(prefix+OldStore, stored)
}

func (r *row) isBarred() bool {
	return r.Site.Name == OldStore && (r.Site.Store == barredID || r.Site.Store == barredUnencryptedID)
}

// bar changes a row that is not barred. Only the site of an import needs that, which has the kind S3.
func (r *row) bar() {
	if r.Site.Kind != S3 {
		return
	}
	r.Site.Store = barredID
	if r.Site.AllowUnencrypted {
		r.Site.Store = barredUnencryptedID
	}
	r.Site.Kind, r.Site.AllowUnencrypted = Cairn, false
}

// realSite returns the site of a row as it was registered, without its secrets.
func (r *row) realSite() Site {
	s := r.Site
	if r.isBarred() {
		s.AllowUnencrypted = s.Store == barredUnencryptedID
		s.Kind, s.Store = S3, ""
	}
	return s
}

// putKeepingBar writes the row of a site. If the row that it replaces is barred, so is the new one.
func putKeepingBar(t *rows.Tx, stored row) error {
	key := prefix + stored.Site.Name
	// A damaged row can be replaced, too.
	if old, err := rows.Get[row](t, key); err == nil && old != nil && old.isBarred() {
		stored.bar()
	}
	return t.Put(key, &stored)
}
