package settings

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"

	"cairn/s3api/client"
	"cairn/s3api/wire/s3xml"
	"cairn/server/replication/site"
)

// documentBytesMax limits the document of a setting.
const documentBytesMax = 8 << 20

// bucketImport is one call about a bucket.
type bucketImport struct {
	cfg     *Config
	link    *site.Link
	name    string
	product string
	apply   bool

	exists      bool // in cairn
	used        bool // it has objects in cairn
	unguarded   bool // the policy of the old store is not in force
	exposed     bool // it is public in cairn by a setting that the old store does not have
	policyLists bool // the policy lets everyone list it, so a listing proves nothing about the ACL
	items       []Item
}

// setting describes how a setting is imported.
type setting struct {
	kind, query string
	root        string // of its XML document; "": it is JSON
	// essential settings decide how objects are stored, so the import cannot continue without them.
	essential bool
	// grantsAccess is set if the setting can make objects available to others.
	grantsAccess bool
	// convert changes the document for cairn. nil keeps it.
	convert func(ctx context.Context, doc []byte) (change, error)
}

// change is a setting for cairn.
type change struct {
	doc         []byte // nil: there is nothing to set
	differences []string
	state       []byte // the document for Item.State; nil: doc
	former      *formerImport
	public      bool // it admits everyone
	denied      bool // it lacks grants to everyone, because the old store denies their requests
	// requests sets it; nil: a PUT of doc. The last one makes it count as present.
	requests []*site.Request
	// present reports whether cairn's document is a setting of the bucket, and the same one; nil: they are compared.
	present func(own *s3xml.Element) (there, same bool)

	own string // see Item; compare sets it
}

// Bucket creates a bucket of the old store in cairn, with its settings. Without apply, it changes nothing and returns
// what would happen. The first item is the bucket itself: if it is Skipped, its objects cannot be imported. The items
// include the lifecycle rules and the quota, but only Lifecycle and Quota set them.
//
// Call it before the first object is imported. A bucket that has objects in cairn gets no setting that would open it
// to others.
func (c *Importer) Bucket(ctx context.Context, link *site.Link, name string, apply bool) ([]Item, error) {
	b, err := c.bucket(ctx, link, name, apply)
	if err != nil {
		return nil, err
	}
	if ok, err := b.create(ctx); err != nil || !ok {
		return b.items, err
	}
	for _, s := range b.settings() {
		if err := b.importSetting(ctx, s); err != nil {
			return nil, err
		}
	}
	b.apply = false
	if err := b.importSetting(ctx, b.lifecycle()); err != nil {
		return nil, err
	}
	if err := b.importQuota(ctx); err != nil {
		return nil, err
	}
	return b.items, nil
}

// Lifecycle sets the lifecycle rules of a bucket, unless it has some in cairn. Call it when the import ends, so that
// nothing expires before it is verified.
func (c *Importer) Lifecycle(ctx context.Context, link *site.Link, name string) ([]Item, error) {
	b, err := c.bucket(ctx, link, name, true)
	if err != nil || !b.exists {
		return nil, err
	}
	if err := b.importSetting(ctx, b.lifecycle()); err != nil {
		return nil, err
	}
	return b.items, nil
}

func (c *Importer) bucket(ctx context.Context, link *site.Link, name string, apply bool) (*bucketImport, error) {
	product, err := c.detect(ctx, link, false)
	if err != nil {
		return nil, err
	}
	b := &bucketImport{cfg: &c.cfg, link: link, name: name, product: product, apply: apply}
	listing, err := c.cfg.Do(ctx, &site.Request{Method: "GET", Bucket: name, Query: "max-keys=1&versions="})
	if why := refusal(err); why == "" && err != nil {
		return nil, localError(err)
	}
	b.exists = err == nil
	b.used = bytes.Contains(listing, []byte("<Version>")) || bytes.Contains(listing, []byte("<DeleteMarker>"))
	return b, nil
}

// refusal returns why cairn will never accept a request, or "" if err is nil or can be temporary.
func refusal(err error) string {
	e := client.AsError(err)
	if e == nil || e.Status >= 500 && e.Status != 501 || e.Code == "OperationAborted" || e.Code == "RequestTimeout" {
		return ""
	}
	text := strings.TrimSuffix(cmp.Or(e.Message, e.Code), ".")
	if e.Detail != "" {
		text += " (" + e.Detail + ")"
	}
	return text
}

// localError returns a failure of cairn so that it is not taken for one of the old store.
func localError(err error) error {
	if e := client.AsError(err); e != nil {
		return fmt.Errorf("cairn cannot store a bucket setting now: %s: %s", e.Code, cmp.Or(e.Detail, e.Message))
	}
	return err
}

// put makes or checks a request. refused is the reason if cairn does not accept it.
func (b *bucketImport) put(ctx context.Context, apply bool, r *site.Request) (refused string, err error) {
	r.Method, r.Bucket = "PUT", b.name
	if apply {
		_, err = b.cfg.Do(ctx, r)
	} else {
		_, err = b.cfg.Check(ctx, r)
	}
	if refused = refusal(err); refused != "" {
		return refused, nil
	}
	return "", localError(err)
}

func (b *bucketImport) note(kind string, outcome Outcome, why string) {
	b.items = append(b.items, Item{Kind: kind, Name: b.name, Outcome: outcome, Why: why})
}

// create creates the bucket, and reports whether it can exist in cairn.
func (b *bucketImport) create(ctx context.Context) (bool, error) {
	switch {
	case b.used:
		b.note(KindBucket, Kept, "cairn already has objects in this bucket")
		return true, nil
	case b.exists:
		b.note(KindBucket, Imported, "")
		return true, nil
	}
	_, err := b.cfg.Do(ctx, &site.Request{Method: "HEAD", Bucket: b.name})
	refused := "it belongs to another account in cairn"
	if !isDenied(err) {
		if refused, err = b.put(ctx, b.apply, &site.Request{}); err != nil {
			return false, err
		}
	}
	if refused != "" {
		b.note(KindBucket, Skipped, "cairn cannot create it: "+refused)
		return false, nil
	}
	b.exists = b.apply
	b.note(KindBucket, Imported, "")
	return true, nil
}

// isAbsent reports whether a bucket exists, but does not have the requested setting.
func isAbsent(err error) bool {
	e := client.AsError(err)
	return isUnsupported(err) || e != nil && e.Status == 404 && e.Code != "" && e.Code != "NoSuchBucket"
}

// read returns the document of a setting in the old store, or nil if there is none.
func (b *bucketImport) read(ctx context.Context, s *setting) ([]byte, error) {
	_, doc, err := b.link.Do(ctx, &site.Request{Method: "GET", Bucket: b.name, Query: s.query + "="}, documentBytesMax)
	switch {
	case isAbsent(err):
		return nil, nil
	case isDenied(err) && !s.essential:
		b.note(s.kind, Skipped, "the credentials are not allowed to read it in the old store")
		b.items[len(b.items)-1].State = unreadable
		b.unguarded = b.unguarded || s.query == "policy"
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("cannot read the %s of bucket %s in the old store: %w", s.kind, b.name, err)
	}
	switch root := parseElement(doc); {
	case len(bytes.TrimSpace(doc)) == 0, root != nil && root.Name == "ListBucketResult": // some stores ignore an unknown query
		return nil, nil
	case s.root == "" && bytes.HasPrefix(bytes.TrimSpace(doc), []byte("{")):
	case root == nil || s.root == "" || root.Name == "html" || root.Name == "Error":
		return nil, fmt.Errorf("the old store returns a malformed %s for bucket %s", s.kind, b.name)
	case canonical(root) == "":
		return nil, nil
	default:
		root.Name = s.root
		doc = root.Encode()
	}
	return doc, nil
}

func (b *bucketImport) importSetting(ctx context.Context, s setting) error {
	doc, err := b.read(ctx, &s)
	if err != nil {
		return err
	}
	c := change{doc: doc}
	if s.convert != nil && doc != nil {
		if c, err = s.convert(ctx, doc); err != nil {
			return err
		}
	}
	item, err := b.set(ctx, &s, &c)
	if err == nil && !item.agrees() {
		err = b.findExcess(ctx, &s, c.doc, &item)
	}
	if err != nil || item.Outcome == "" {
		return err
	}
	if s.query == "policy" && (item.Outcome == Skipped || item.Outcome == Kept) {
		b.unguarded = true
	}
	item.former, item.public, item.denied = c.former, c.public, c.denied
	if c.state != nil {
		c.doc = c.state
	}
	// The import follows the versioning, and reads the lifecycle rules when it ends.
	if root := parseElement(c.doc); root != nil && s.query != "versioning" && s.query != "lifecycle" {
		item.State = hashOf([]byte(canonical(root)))
	} else if root == nil && c.doc != nil {
		item.State = hashOf(c.doc)
	}
	b.items = append(b.items, item)
	return nil
}

func (b *bucketImport) set(ctx context.Context, s *setting, c *change) (Item, error) {
	not := func(outcome Outcome, why string) (Item, error) {
		return Item{Kind: s.kind, Name: b.name, Outcome: outcome, Why: why, own: c.own}, nil
	}
	switch {
	case c.doc == nil && len(c.differences) == 0:
		return Item{}, nil
	case c.doc == nil:
		return not(Skipped, strings.Join(c.differences, "; "))
	}
	there, same, err := b.compare(ctx, s, c)
	switch {
	case err != nil:
		return Item{}, err
	case same:
		return importedItem(s.kind, b.name, c.differences...), nil
	case there:
		return not(Kept, "the bucket has another one in cairn")
	case s.grantsAccess && b.used:
		return not(Skipped, "it would also apply to the objects that the bucket already has in cairn: set it yourself if you want that")
	}
	if c.requests == nil {
		c.requests = []*site.Request{{Query: s.query + "=", Body: c.doc}}
	}
	for _, r := range c.requests {
		switch refused, err := b.put(ctx, b.apply, r); {
		case err != nil:
			return Item{}, err
		case refused != "" && s.essential && b.apply && !b.used:
			return Item{}, fmt.Errorf("cairn rejects the %s of bucket %s: %s", s.kind, b.name, refused)
		case refused != "":
			return not(Skipped, "cairn rejects it: "+refused)
		}
	}
	item := importedItem(s.kind, b.name, c.differences...)
	item.missing = !b.apply
	return item, nil
}

// compare reports whether the bucket has the setting in cairn, and whether it is the same.
func (b *bucketImport) compare(ctx context.Context, s *setting, c *change) (there, same bool, err error) {
	if !b.exists {
		return false, false, nil
	}
	doc, err := b.cfg.Do(ctx, &site.Request{Method: "GET", Bucket: b.name, Query: s.query + "="})
	switch root := parseElement(doc); {
	case isAbsent(err):
		return false, false, nil
	case err != nil:
		return false, false, localError(err)
	case root == nil:
		c.own = hashOf(doc)
		return true, bytes.Equal(doc, c.doc), nil
	case c.present != nil:
		there, same = c.present(root)
		return there, same, nil
	default:
		return canonical(root) != "", canonical(root) == canonical(parseElement(c.doc)), nil
	}
}
