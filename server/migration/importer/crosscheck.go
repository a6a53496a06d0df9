package importer

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

const (
	// The pages of the second listings end at other keys than those of a pass, and of each other.
	folderPage = 887
	objectPage = 941
	// Folders are listed by themselves until that has cost foldersMin requests, and one for every versionsPerFolder.
	foldersMin        = 1000
	versionsPerFolder = 200

	unlistedMax = 100_000 // versions that a comparison looks for in the second listings
	namedMax    = 10      // buckets in a sentence of the report
)

// limitsOf returns what no comparison with a product can find.
func limitsOf(product string) []string {
	limits := []string{"S3 has no way to find an object that the old store leaves out of all its listings. If you have your own list of keys, read them from cairn before you turn the old store off."}
	if product == settings.MinIO {
		limits = append(limits, "MinIO does not list the objects in a folder such as reports/ while the key reports has a version or a delete marker.")
	}
	return limits
}

// crosscheck is what a comparison remembers of its first listing. That is the listing of the passes, so it may lack
// what they have missed. Two others ask the old store in other ways: for versions by folder, and for current objects.
type crosscheck struct {
	mu        sync.Mutex
	accounted map[fingerprint]bool  // entries without a row
	hidden    map[fingerprint]entry // versions that the old store returns, and has not listed so far
}

type fingerprint [16]byte

// fingerprint identifies an entry. A listing of objects has no IDs.
func (e *entry) fingerprint(withID bool) fingerprint {
	text := fmt.Appendf(nil, "%q %q %d %t", e.key, e.etag, e.size, e.marker)
	if withID {
		text = fmt.Appendf(text, " %q", e.id)
	}
	sum := sha256.Sum256(text)
	return fingerprint(sum[:])
}

func (x *crosscheck) markAccounted(e *entry) {
	if x.accounted == nil {
		x.accounted = map[fingerprint]bool{}
	}
	x.accounted[e.fingerprint(true)], x.accounted[e.fingerprint(false)] = true, true
}

// addUnlisted records a version that the first listing lacks. It may be called concurrently.
func (x *crosscheck) addUnlisted(e entry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.hidden == nil {
		x.hidden = map[fingerprint]entry{}
	}
	if len(x.hidden) < unlistedMax {
		x.hidden[e.fingerprint(true)] = e
	}
}

// crosscheck accounts for the versions that only the second listings show.
func (c *comparison) crosscheck(ctx context.Context) error {
	budget := foldersMin + c.found.listed.Versions/versionsPerFolder
	for folders := []string{""}; len(folders) > 0; folders = folders[1:] {
		q := query{bucket: c.row.Name, prefix: folders[0], delimiter: "/", max: folderPage}
		p, err := c.fetch(ctx, q)
		// Some stores cannot list a folder with an unusual name, such as "a//".
		isUnusual := func(folder string) bool {
			return len(folder) <= len(q.prefix) || strings.Trim(folder[len(q.prefix):], "./") == ""
		}
		if err == nil && p.next == nil && int64(len(p.prefixes)) <= budget && !slices.ContainsFunc(p.prefixes, isUnusual) {
			budget, folders = budget-int64(len(p.prefixes)), append(folders, p.prefixes...)
			err = c.retryStep(ctx, func(ctx context.Context) error { return c.checkVersions(ctx, p) })
		} else if err == nil {
			q.delimiter = ""
			err = c.eachPage(ctx, q, c.checkVersions)
		}
		if err != nil && !isListingRejected(err) {
			return err
		}
	}
	if err := c.eachPage(ctx, query{bucket: c.row.Name, max: objectPage, objects: true}, c.checkObjects); err != nil && !isListingRejected(err) {
		return err
	}
	for _, e := range slices.SortedFunc(maps.Values(c.cross.hidden), func(a, b entry) int { return strings.Compare(a.key, b.key) }) {
		c.found.problems.add(e.problem(ProblemUnlisted, c.row.Name, "the old store returns it, but does not list it. cairn has its copy, and may lack other objects in its folder"))
	}
	return nil
}

// isListingRejected reports whether the old store does not offer a kind of listing.
func isListingRejected(err error) bool {
	return isUnsupported(err) || client.HasStatus(err, http.StatusBadRequest)
}

// fetch returns a page of a second listing.
func (c *comparison) fetch(ctx context.Context, q query) (p *page, err error) {
	var refused error
	err = c.retryStep(ctx, func(ctx context.Context) error {
		src, err := c.s.source(ctx)
		if err == nil {
			p, err = src.list(ctx, q)
		}
		if isListingRejected(err) {
			refused, err = err, nil
		}
		return aboutBucket(q.bucket, err)
	})
	if err == nil {
		err = refused
	}
	return p, err
}

func (c *comparison) eachPage(ctx context.Context, q query, check func(context.Context, *page) error) error {
	for {
		p, err := c.fetch(ctx, q)
		if err == nil {
			err = c.retryStep(ctx, func(ctx context.Context) error { return check(ctx, p) })
		}
		if err != nil || p.next == nil {
			return err
		}
		q.after = *p.next
	}
}

// importedRows returns the imported rows of the entries' keys. It skips the folders between them.
func (c *comparison) importedRows(ctx context.Context, entries []entry) (found []*metapb.KeyedRow, err error) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.whyUnsupported() != "" })
	var after *metapb.VersionPos
	for more := true; more && len(entries) > 0; {
		if string(after.GetKey()) != entries[0].key {
			after = rangestate.Before([]byte(entries[0].key))
		}
		var rows []*metapb.KeyedRow
		through := &metapb.VersionPos{Key: []byte(entries[len(entries)-1].key)}
		if rows, more, err = c.s.cfg.Meta.Versions(ctx, c.bucket.ID, after, through, pageMax); err != nil {
			return nil, err
		}
		for _, r := range rows {
			for after = (&metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}); entries[0].key < string(r.Key); {
				entries = entries[1:]
			}
			if entries[0].key == string(r.Key) && r.Row.Origin != nil && r.Row.RemovedMs == 0 {
				found = append(found, r)
			}
		}
	}
	return found, nil
}

// unknownEntries returns the fingerprints of the entries that have no row and have not been accounted for, and the
// rows.
func (c *comparison) unknownEntries(ctx context.Context, entries []entry, withID bool) (map[fingerprint]bool, []*metapb.KeyedRow, error) {
	rows, err := c.importedRows(ctx, entries)
	unknown := map[fingerprint]bool{}
	for i := range entries {
		id := entries[i].fingerprint(withID)
		if delete(c.cross.hidden, id); !c.cross.accounted[id] {
			unknown[id] = true
		}
	}
	for _, r := range rows {
		e := entryOf(string(r.Key), r.Row)
		delete(unknown, e.fingerprint(withID))
	}
	return unknown, rows, err
}

// checkVersions accounts for the entries of a page that the first listing has not shown.
func (c *comparison) checkVersions(ctx context.Context, p *page) error {
	unknown, rows, err := c.unknownEntries(ctx, p.entries, true)
	if err != nil || len(unknown) == 0 {
		return err
	}
	src, err := c.s.source(ctx)
	if err != nil {
		return err
	}
	// The other versions of their keys give them their order.
	keys := map[string]bool{}
	for i := range p.entries {
		if e := &p.entries[i]; unknown[e.fingerprint(true)] {
			keys[e.key] = true
		}
	}
	part := &page{listedMS: p.listedMS, entries: slices.DeleteFunc(slices.Clone(p.entries), func(e entry) bool { return !keys[e.key] })}
	m := c.prepare(c.s.newMerge(src, c.bucket, part, 0))
	rows = slices.DeleteFunc(rows, func(r *metapb.KeyedRow) bool {
		_, listed := m.index[[2]string{string(r.Key), r.Row.Origin.VersionId}]
		return !listed
	})
	if err := m.matchRows(ctx, rows); err != nil {
		return err
	}
	if err := m.add(ctx); err != nil {
		return err
	}
	return c.checkEntries(ctx, m, &sharedFindings{}, func(i int) bool { return m.rows[i] == nil && unknown[part.entries[i].fingerprint(true)] })
}

// checkObjects is checkVersions for a page of current objects. A read of each unknown one finds its version.
func (c *comparison) checkObjects(ctx context.Context, p *page) error {
	unknown, _, err := c.unknownEntries(ctx, p.entries, false)
	if err != nil {
		return err
	}
	src, err := c.s.source(ctx)
	if err != nil {
		return err
	}
	versions := &page{listedMS: p.listedMS}
	for _, e := range p.entries {
		if !unknown[e.fingerprint(false)] {
			continue
		}
		switch a, err := src.head(ctx, versionRef{bucket: c.row.Name, key: e.key}); {
		case isTemporary(err):
			return err
		case client.HasStatus(err, http.StatusNotFound): // it was deleted meanwhile
		case err != nil:
			versions.entries = append(versions.entries, e)
		default:
			found, err := src.find(ctx, a)
			if err != nil {
				return err
			}
			if found.size == e.size && found.etag == e.etag && found.modifiedMS == e.modifiedMS/1000*1000 {
				found.modifiedMS = e.modifiedMS
			}
			versions.entries = append(versions.entries, found)
		}
	}
	return c.checkVersions(ctx, versions)
}

// minioUsage is what MinIO's scanner has counted on its drives, without a listing. nil: the store has no counts.
type minioUsage struct {
	LastUpdate time.Time
	Buckets    map[string]struct{ ObjectsCount, VersionsCount int64 } `json:"bucketsUsageInfo"`

	atMS        int64    // LastUpdate as a range time
	unconfirmed []string // buckets for which it has no count, or a higher one from before the switch
}

func (src *source) usage(ctx context.Context) (*minioUsage, error) {
	if src.product != settings.MinIO {
		return nil, nil
	}
	u := &minioUsage{}
	if !src.link.Site.VirtualHost {
		_, body, err := src.link.Do(ctx, &site.Request{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/datausageinfo"}, documentBytesMax)
		if err != nil && client.AsError(err) == nil {
			return nil, wrapSourceError(err)
		}
		if err != nil || json.Unmarshal(body, u) != nil { // the report says that there are no counts
			u = &minioUsage{}
		}
	}
	u.atMS = u.LastUpdate.UnixMilli() - src.skewMS.Load()
	return u, nil
}

// check compares the count of a bucket with what its listings have shown. Until the cutoff, clients may have deleted
// what was counted, so only a later count is a problem.
func (u *minioUsage) check(bucket string, found *findings, cutoffMS int64, report *Report) {
	if u == nil {
		return
	}
	counts, counted := u.Buckets[bucket]
	surplus := max(counts.ObjectsCount-found.keys, counts.VersionsCount-found.entries)
	switch {
	case !counted:
		u.unconfirmed = append(u.unconfirmed, bucket+": no count")
	case surplus <= 0:
	case cutoffMS == 0 || u.atMS < cutoffMS:
		u.unconfirmed = append(u.unconfirmed, fmt.Sprintf("%s: %d more than listed", bucket, surplus))
	default:
		report.Problems.add(Problem{Kind: ProblemUnlisted, Bucket: bucket, Why: fmt.Sprintf(
			"MinIO has counted more objects or versions than it lists (%d more, at %s). Look for an object with the name of a folder. After recent deletes there, wait for MinIO's next scan",
			surplus, u.LastUpdate.UTC().Format(time.RFC3339))})
	}
}

// limit returns the sentence of the report on buckets that the counts do not confirm, or "".
func (u *minioUsage) limit() string {
	if u == nil || len(u.unconfirmed) == 0 {
		return ""
	}
	named := strings.Join(u.unconfirmed[:min(len(u.unconfirmed), namedMax)], "; ")
	if len(u.unconfirmed) > namedMax {
		named += fmt.Sprintf("; %d more", len(u.unconfirmed)-namedMax)
	}
	return fmt.Sprintf("MinIO's own counts do not confirm the listings of some buckets, and may be outdated (%s). MinIO updates them with each scan.", named)
}
