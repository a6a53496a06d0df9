package s3dest

import (
	"context"
	"encoding/xml"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/replication/site"
)

const (
	modeHeader   = "X-Amz-Object-Lock-Mode"
	untilHeader  = "X-Amz-Object-Lock-Retain-Until-Date"
	holdHeader   = "X-Amz-Object-Lock-Legal-Hold"
	bypassHeader = "X-Amz-Bypass-Governance-Retention"
	governance   = "GOVERNANCE"
	namespace    = `xmlns="http://s3.amazonaws.com/doc/2006-03-01/"`
)

// propertyUpdates returns the requests that give the copy the tags and locks of the wanted version.
func (b *bucket) propertyUpdates(ctx context.Context, k *keyState) (all []*site.Request, err error) {
	update := func(subresource, root, content string, header http.Header) {
		body := "<" + root + " " + namespace + ">" + content + "</" + root + ">"
		all = append(all, payloadOf([]byte(body)).request(k.name, k.remote.query(subresource), header))
	}
	a, got := k.want.GetAttributes(), k.remote.header
	ownTags, ownHold, ownRetention := b.ownProperties(k)
	if on := a.GetLegalHold(); ownHold && on && got.Get(holdHeader) != "ON" {
		update("legal-hold", "LegalHold", "<Status>ON</Status>", nil)
	} else if ownHold && !on && got.Get(holdHeader) == "ON" && k.want.GetSync().GetHoldAt() != 0 { // otherwise it was set at the destination
		update("legal-hold", "LegalHold", "<Status>OFF</Status>", nil)
	}
	if differs, weaker := k.retentionDiffers(); differs && ownRetention {
		content, header := "", http.Header{}
		if mode, until := k.retention(); mode != "" {
			content = "<Mode>" + mode + "</Mode><RetainUntilDate>" + until.Format(time.RFC3339) + "</RetainUntilDate>"
		}
		if weaker {
			header.Set(bypassHeader, "true")
		}
		update("retention", "Retention", content, header)
	}
	// Not every store counts the tags in the response to HEAD.
	if count := got.Get("X-Amz-Tagging-Count"); !ownTags || !b.supports(featureTags) || len(a.GetTags()) == 0 && k.want.GetSync().GetTagsAt() == 0 && (count == "" || count == "0") {
		return all, nil
	}
	tags, err := b.tags(ctx, k.name, k.remote)
	if err != nil || encodeTags(tags) == encodeTags(a.GetTags()) {
		return all, err
	}
	if len(a.GetTags()) == 0 {
		return append(all, &site.Request{Method: http.MethodDelete, Key: k.name, Query: k.remote.query("tagging")}), nil
	}
	var set strings.Builder
	for _, tag := range a.Tags {
		set.WriteString("<Tag><Key>" + escapeXML(tag.Name) + "</Key><Value>" + escapeXML(tag.Value) + "</Value></Tag>")
	}
	update("tagging", "Tagging", "<TagSet>"+set.String()+"</TagSet>", nil)
	return all, nil
}

func escapeXML(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text)) // never fails
	return b.String()
}

// tags returns the tags of a copy.
func (b *bucket) tags(ctx context.Context, key string, r *remoteObject) (tags []*metapb.KV, err error) {
	var out struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	_, err = b.doXML(ctx, &site.Request{Method: http.MethodGet, Key: key, Query: r.query("tagging")}, &out)
	if e := client.AsError(err); e != nil && e.Code == "NoSuchTagSet" {
		return nil, nil
	}
	for _, tag := range out.Tags {
		tags = append(tags, &metapb.KV{Name: tag.Key, Value: tag.Value})
	}
	return tags, err
}

// encodeTags returns tags in the form of x-amz-tagging, sorted.
func encodeTags(tags []*metapb.KV) string {
	var pairs []string
	for _, tag := range tags {
		pairs = append(pairs, sigv4.EscapeQuery(tag.Name)+"="+sigv4.EscapeQuery(tag.Value))
	}
	slices.Sort(pairs)
	return strings.Join(pairs, "&")
}

// retention returns the retention of the wanted version, rounded up to seconds; "": it has none, or that has ended.
// Stores reject dates in the past.
func (k *keyState) retention() (mode string, until time.Time) {
	a := k.want.GetAttributes()
	if until = time.Unix((a.GetLockUntilMs()+999)/1000, 0).UTC(); until.After(k.now) {
		mode = a.GetLockMode()
	}
	return mode, until
}

// retentionDiffers reports whether the copy needs the retention of the wanted version, and whether that is a change
// which GOVERNANCE mode allows only with a bypass. The copy keeps a stronger retention, such as its bucket's default,
// unless a client has changed the version's own.
func (k *keyState) retentionDiffers() (differs, bypass bool) {
	mode, until := k.retention()
	gotMode := k.remote.header.Get(modeHeader)
	gotUntil, _ := time.Parse(time.RFC3339, k.remote.header.Get(untilHeader))
	changed := k.want.GetSync().GetRetentionAt() != 0
	shorter, longer := until.Sub(gotUntil) >= time.Second, gotUntil.Sub(until) >= time.Second
	switch {
	case gotMode == "" || !gotUntil.After(k.now):
		return mode != "", false
	case gotMode != governance:
		return mode != "" && shorter, false
	case mode == "":
		return changed && k.want.GetAttributes().GetLockMode() == "", true
	}
	return shorter || mode != governance || changed && longer, longer || mode != governance
}

// addLock adds the retention and the legal hold of the wanted version to the headers of its copy.
func (b *bucket) addLock(h http.Header, k *keyState) error {
	mode, until := k.retention()
	hold := k.want.GetAttributes().GetLegalHold()
	if (mode != "" || hold) && !b.supports(featureLocks) {
		return unsupported("it is locked, and the site does not support object lock")
	}
	if mode != "" {
		h.Set(modeHeader, mode)
		h.Set(untilHeader, until.Format(time.RFC3339))
	}
	if hold {
		h.Set(holdHeader, "ON")
	}
	return nil
}
