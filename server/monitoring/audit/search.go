package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Query selects records.
type Query = status.AuditQuery

// SearchResult is the result of one node.
type SearchResult struct {
	Node    string               `json:"node,omitempty"`
	Records []status.AuditRecord `json:"records,omitempty"`
	Error   string               `json:"error,omitempty"` // why the node has no result
}

// LimitMax limits the records of one response.
const LimitMax = 1000

const (
	// objectSpan is the longest time that the records of one object may cover, plus clock skew.
	objectSpan = 15 * time.Minute
	objectMax  = 256 << 20 // bytes of an object with records, uncompressed
	daysMax    = 366       // searched in a bucket
)

// record contains the fields of a record that are searched.
type record struct {
	Who struct {
		Type, PrincipalID, ARN, AccountID, AccessKeyID, UserName string
	} `json:"userIdentity"`
	Source string `json:"eventSource"`
	Name   string `json:"eventName"`
	Code   string `json:"errorCode"`
	Params struct {
		Bucket string `json:"bucketName"`
		Key    string `json:"key"`
	} `json:"requestParameters"`
	Request   string `json:"requestID"`
	ReadOnly  bool   `json:"readOnly"`
	Manages   bool   `json:"managementEvent"`
	Recipient string `json:"recipientAccountId"`
	Resources []struct{ Type, ARN string }
}

func parse(line []byte) *record {
	r := new(record)
	if json.Unmarshal(line, r) != nil {
		return nil
	}
	return r
}

// field returns the text after a name that only the writer of the record can have written, never a client: after its
// first occurrence, or with last, after its last one.
func field(line []byte, name string, last bool) string {
	find := bytes.Index
	if last {
		find = bytes.LastIndex
	}
	at := find(line, []byte(name))
	if at < 0 {
		return ""
	}
	rest := line[at+len(name):]
	end := bytes.IndexByte(rest, '"')
	return string(rest[:max(end, 0)])
}

// timeOf returns the time of the response. Text from the client comes after it.
func timeOf(line []byte) time.Time {
	t, _ := time.Parse(time.RFC3339, field(line, `,"eventTime":"`, false))
	return t
}

// idOf returns a record's eventID. Text from the client comes before it.
func idOf(line []byte) string { return field(line, `","eventID":"`, true) }

// found collects the newest records that match a query.
type found struct {
	q     *Query
	all   []status.AuditRecord
	hint  []byte // text that every matching record contains; nil: none is known
	floor time.Time
}

func newFound(q *Query) *found {
	f := &found{q: q}
	for _, s := range []string{q.Event, q.Request, strings.TrimSuffix(q.Key, "*"), q.Bucket, q.User} {
		if s != "" {
			f.hint = escape(nil, s, len(s))
			break
		}
	}
	return f
}

// add examines lines of records and returns the times of the oldest and the newest.
func (f *found) add(text []byte) (oldest, newest time.Time) {
	for line := range bytes.Lines(text) {
		line = bytes.TrimSuffix(line, []byte{'\n'})
		at := timeOf(line)
		if oldest.IsZero() || at.Before(oldest) {
			oldest = at
		}
		if at.After(newest) {
			newest = at
		}
		f.one(line, at)
	}
	return oldest, newest
}

func (f *found) one(line []byte, at time.Time) {
	q := f.q
	if at.Before(q.Since) || !q.Until.IsZero() && !at.Before(q.Until) || at.Before(f.floor) || f.hint != nil && !bytes.Contains(line, f.hint) {
		return
	}
	id := idOf(line)
	if !q.Before.IsZero() && (at.After(q.Before) || at.Equal(q.Before) && id >= q.BeforeID) {
		return
	}
	if r := parse(line); r == nil || !matches(q, r, id) {
		return
	}
	f.all = append(f.all, status.AuditRecord{Time: at, ID: id, Record: bytes.Clone(line)})
	if len(f.all) >= 4*q.Limit+1000 {
		f.trim()
	}
}

// trim keeps the newest records, each once. Of two records with the same ID, it keeps the later one, which has more
// information.
func (f *found) trim() {
	slices.SortStableFunc(f.all, newestFirst)
	f.all = slices.CompactFunc(f.all, func(a, b status.AuditRecord) bool { return a.ID == b.ID })
	if len(f.all) >= f.q.Limit {
		f.all = f.all[:f.q.Limit]
		f.floor = f.all[len(f.all)-1].Time
	}
}

func newestFirst(a, b status.AuditRecord) int {
	if c := b.Time.Compare(a.Time); c != 0 {
		return c
	}
	if c := strings.Compare(b.ID, a.ID); c != 0 {
		return c
	}
	return len(b.Record) - len(a.Record)
}

func matches(q *Query, r *record, id string) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	switch {
	case !is(q.Bucket, r.Params.Bucket), !is(q.Request, r.Request), !is(q.Event, id), !is(q.Source, r.Source), !is(q.Account, r.Recipient):
		return false
	case q.Changes != nil && *q.Changes == r.ReadOnly, q.Management && !r.Manages, q.Denied && !IsDenied(r.Code):
		return false
	}
	if q.Resource != "" && !slices.ContainsFunc(r.Resources, func(one struct{ Type, ARN string }) bool { return one.Type == q.Resource }) {
		return false
	}
	if prefix, some := strings.CutSuffix(q.Key, "*"); q.Key != "" && (some && !strings.HasPrefix(r.Params.Key, prefix) || !some && r.Params.Key != q.Key) {
		return false
	}
	if q.Action != "" {
		service, name, ok := strings.Cut(q.Action, ":")
		if !ok {
			service, name = "", q.Action
		}
		if !strings.EqualFold(name, r.Name) || service != "" && !strings.HasPrefix(r.Source, service+".") {
			return false
		}
	}
	w := &r.Who
	return q.User == "" || slices.Contains([]string{w.UserName, w.ARN, w.PrincipalID, w.AccessKeyID, w.AccountID}, q.User) || strings.HasSuffix(w.ARN, "/"+q.User)
}

// IsDenied reports whether an error code means that the caller lacks a permission or failed to authenticate.
func IsDenied(code string) bool {
	switch code {
	case "AccessDenied", "AccessDeniedException", "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId",
		"ExpiredToken", "ExpiredTokenException", "RequestTimeTooSkewed", "InvalidClientTokenId",
		"UnrecognizedClientException", "InvalidSignatureException", "MissingAuthenticationToken", "MissingAuthenticationTokenException", "Unauthorized", "AuthorizationHeaderMalformed":
		return true
	}
	return false
}

// Search returns the records of this node's journal that match a query, newest first.
func (a *Audit) Search(q *Query) ([]status.AuditRecord, error) {
	f := newFound(q)
	until := q.Until
	if until.IsZero() {
		until = a.cfg.Now().Add(24 * time.Hour) // clocks jump
	}
	err := a.journal.Search(q.Since, until, func(text []byte) (oldest, newest, floor time.Time) {
		oldest, newest = f.add(text)
		f.trim()
		return oldest, newest, f.floor
	})
	f.trim()
	return f.all, err
}

// Find returns the newest records of the whole store that match a query, at most Limit of them, newest first. missing
// lists the nodes that could not be queried, and why.
func (a *Audit) Find(ctx context.Context, q *Query) (records []status.AuditRecord, missing []string, err error) {
	if q.Limit <= 0 || q.Limit > LimitMax {
		return nil, nil, errs.Newf(errs.InvalidArgument, "audit", "", "the limit is %d: use 1 to %d", q.Limit, LimitMax)
	}
	f := newFound(q)
	if f.all, err = a.Search(q); err != nil {
		return nil, nil, err
	}
	if a.cfg.Others != nil {
		answers, err := a.cfg.Others(ctx, q)
		if err != nil {
			return nil, nil, err
		}
		for _, one := range answers {
			if one.Error != "" {
				missing = append(missing, "node "+one.Node+": "+one.Error)
			}
			f.all = append(f.all, one.Records...)
		}
	}
	f.trim()
	if t := a.current().row; t.Bucket != "" {
		if err := a.searchBucket(ctx, &t, f); err != nil {
			missing = append(missing, "bucket "+t.Bucket+": "+err.Error())
		}
		f.trim()
	}
	return f.all, missing, nil
}

// searchBucket searches the objects that the trail has written, newest first.
func (a *Audit) searchBucket(ctx context.Context, t *status.Trail, f *found) error {
	until := f.q.Until
	if until.IsZero() {
		until = a.cfg.Now()
	}
	if b := f.q.Before; !b.IsZero() && b.Before(until) {
		until = b
	}
	until = until.Add(objectSpan) // an object is named after its last record
	day := until.UTC().Truncate(24 * time.Hour)
	first, err := a.firstDay(ctx, t)
	if err != nil || first.IsZero() {
		return err
	}
	for range daysMax {
		if day.Before(first) || day.Add(24*time.Hour).Before(f.q.Since) || day.Add(24*time.Hour).Before(f.floor) {
			return nil
		}
		if err := a.searchDay(ctx, t, f, day, until); err != nil {
			return err
		}
		day = day.Add(-24 * time.Hour)
	}
	return errs.Newf(errs.InvalidArgument, "audit", t.Bucket, "only %d days were searched: select others with --until", daysMax)
}

// firstDay returns the oldest day of which the trail's bucket has records, or the zero time.
func (a *Audit) firstDay(ctx context.Context, t *status.Trail) (time.Time, error) {
	acct := a.owner()
	acct.Request.Action = "s3:ListBucket"
	in := &objects.ListInput{Bucket: t.Bucket, Prefix: a.trailFolder(t), Max: 100}
	for {
		page, err := a.cfg.Objects.ListObjects(ctx, acct, in)
		if err != nil {
			return time.Time{}, err
		}
		for _, o := range page.Objects {
			folder, _ := path.Split(string(o.Key)[len(in.Prefix):])
			if day, err := time.Parse(dayFolderLayout, folder); err == nil {
				return day, nil
			}
		}
		if in.After = page.Next; !page.Truncated {
			return time.Time{}, nil
		}
	}
}

func (a *Audit) searchDay(ctx context.Context, t *status.Trail, f *found, day, until time.Time) error {
	acct := a.owner()
	acct.Request.Action = "s3:ListBucket"
	folder, after := a.folder(t, day), ""
	var keys []string
	for {
		page, err := a.cfg.Objects.ListObjects(ctx, acct, &objects.ListInput{Bucket: t.Bucket, Prefix: folder, After: after, Max: 1000})
		if err != nil {
			return err
		}
		for _, o := range page.Objects {
			keys = append(keys, string(o.Key))
		}
		if after = page.Next; !page.Truncated {
			break
		}
	}
	for _, key := range slices.Backward(keys) {
		parts := strings.Split(key[len(folder):], "_")
		if len(parts) != 5 {
			continue
		}
		at, err := time.Parse("20060102T1504Z", parts[3])
		if err != nil || at.After(until) || at.Add(time.Minute).Before(f.q.Since) || at.Add(time.Minute).Before(f.floor) {
			continue
		}
		if err := a.searchObject(ctx, t.Bucket, key, f); err != nil {
			return err
		}
		f.trim()
	}
	return nil
}

// searchObject searches the records of one object.
func (a *Audit) searchObject(ctx context.Context, bucket, key string, f *found) error {
	acct := a.owner()
	acct.Request.Action = "s3:GetObject"
	o, err := a.cfg.Objects.GetObject(ctx, acct, &objects.GetInput{Bucket: bucket, Key: storage.Key(key)})
	if errs.Is(err, errs.NoSuchKey) {
		return nil // a lifecycle rule has removed it in the meantime
	}
	if err != nil {
		return err
	}
	defer o.Close()
	in, out := io.Pipe()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		out.CloseWithError(o.Send(out))
	}()
	defer func() {
		in.Close()
		<-sent
	}()
	z, err := gzip.NewReader(in)
	if err != nil {
		return err
	}
	d := json.NewDecoder(io.LimitReader(z, objectMax))
	for range 3 { // {"Records":[
		if _, err := d.Token(); err != nil {
			return err
		}
	}
	for d.More() {
		var line json.RawMessage
		if err := d.Decode(&line); err != nil {
			return err
		}
		f.one(line, timeOf(line))
	}
	return nil
}
