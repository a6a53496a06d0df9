package s3api

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// Limits of S3's tags. Lengths are in UTF-16 code units, as S3 counts.
const (
	objectTagsMax = 10
	bucketTagsMax = 50
	tagKeyMax     = 128
	tagValueMax   = 256
)

func badTag(message, key string) *s3err.Error {
	return s3err.New(s3err.InvalidTag, message, s3err.Field{Name: "TagKey", Value: errs.Clip(key)})
}

// checkTags checks the tags that a client sent, and returns them in the order of their keys.
func checkTags(sent []s3xml.Tag, limit int) ([]*metapb.KV, error) {
	if len(sent) > limit {
		what := "Object"
		if limit == bucketTagsMax {
			what = "Bucket"
		}
		return nil, s3err.New(s3err.BadRequest, what+" tags cannot be greater than "+itoa(int64(limit)))
	}
	tags := make([]*metapb.KV, 0, len(sent))
	for _, t := range sent {
		if err := checkTag(t); err != nil {
			return nil, err
		}
		if hasPrefixFold(t.Key, "aws:") {
			return nil, badTag("System tags cannot be added/updated by requester", t.Key)
		}
		tags = append(tags, &metapb.KV{Name: t.Key, Value: t.Value})
	}
	slices.SortFunc(tags, func(a, b *metapb.KV) int { return strings.Compare(a.Name, b.Name) })
	for i := 1; i < len(tags); i++ {
		if tags[i].Name == tags[i-1].Name {
			return nil, badTag("Cannot provide multiple Tags with the same key", tags[i].Name)
		}
	}
	return tags, nil
}

// checkTag checks the length and the characters of a tag.
func checkTag(t s3xml.Tag) error {
	switch {
	case tagLength(t.Key) > tagKeyMax:
		return badTag("The TagKey you have provided is invalid", t.Key).WithLimit(tagKeyMax, "characters")
	case tagLength(t.Value) > tagValueMax:
		return badTag("The TagValue you have provided is invalid", t.Key).WithLimit(tagValueMax, "characters")
	case t.Key == "" || !tagText(t.Key, tagKeyMax):
		return badTag("The TagKey you have provided is invalid", t.Key)
	case !tagText(t.Value, tagValueMax):
		return badTag("The TagValue you have provided is invalid", t.Key)
	}
	return nil
}

// tagText reports whether s is valid as the key or value of a tag.
func tagText(s string, limit int) bool {
	for _, r := range s {
		if !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.Is(unicode.Z, r) && !strings.ContainsRune("+-=._:/@", r) {
			return false
		}
	}
	return tagLength(s) <= limit && utf8.ValidString(s)
}

func tagLength(s string) (n int) {
	for _, r := range s {
		n += utf16.RuneLen(r)
	}
	return n
}

// taggingDirective specifies whether a copy gets the tags of x-amz-tagging or those of its source.
const taggingDirective = "X-Amz-Tagging-Directive"

// tags returns the tags of x-amz-tagging: key=value&key=value, each percent-encoded. A copy that does not replace tags
// ignores the header, as at S3. Conditions of policies must not see tags that the object does not get.
func (q *request) tags() ([]*metapb.KV, error) {
	header := strings.Join(q.r.Header["X-Amz-Tagging"], "&")
	if header == "" || q.hdr("X-Amz-Copy-Source") != "" && q.hdr(taggingDirective) != "REPLACE" {
		return nil, nil
	}
	bad := because(errs.BadTaggingHeader, badValue("x-amz-tagging", header,
		"The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates."))
	var sent []s3xml.Tag
	for pair := range strings.SplitSeq(header, "&") {
		if pair == "" {
			continue
		}
		k, v, _ := strings.Cut(pair, "=")
		key, err1 := url.QueryUnescape(k)
		value, err2 := url.QueryUnescape(v)
		if err1 != nil || err2 != nil || key == "" || !utf8.ValidString(key) || !utf8.ValidString(value) || slices.ContainsFunc(sent, func(t s3xml.Tag) bool { return t.Key == key }) {
			return nil, bad
		}
		if sent = append(sent, s3xml.Tag{Key: key, Value: value}); len(sent) > objectTagsMax {
			break
		}
	}
	return checkTags(sent, objectTagsMax)
}

// readTags reads the tags of an object from a Tagging document.
func (q *request) readTags() ([]*metapb.KV, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	return parseTags(doc, objectTagsMax)
}

func parseTags(doc []byte, limit int) ([]*metapb.KV, error) {
	sent, err := s3xml.ParseTagging(doc)
	if syntax, ok := errors.AsType[*s3xml.SyntaxError](err); ok && syntax.Unit == "tags" {
		syntax.Limit = limit // the parser's own is higher
	}
	if err != nil {
		return nil, xmlError(err)
	}
	return checkTags(sent, limit)
}

func parseBucketTags(doc []byte) ([]*metapb.KV, error) { return parseTags(doc, bucketTagsMax) }

func (q *request) tagging(tags []*metapb.KV) *response {
	q.document("Tagging")
	w := &q.out
	w.Open("TagSet")
	q.writeTags(tags)
	w.Close("TagSet")
	w.Close("Tagging")
	return q.ok()
}

func (q *request) writeTags(tags []*metapb.KV) {
	w := &q.out
	for _, t := range tags {
		w.Open("Tag")
		w.Text("Key", t.Name)
		w.Text("Value", t.Value)
		w.Close("Tag")
	}
}

func getObjectTagging(q *request) (*response, error) {
	o, err := q.target()
	if err != nil {
		return nil, err
	}
	return q.tagging(o.Attributes.GetTags()), nil
}

func putObjectTagging(q *request) (*response, error) {
	v, err := q.versionRef()
	if err != nil {
		return nil, err
	}
	tags, err := q.readTags()
	if err != nil {
		return nil, err
	}
	q.sent = tags
	id, err := q.h.backend.PutTags(q.r.Context(), q.acct, v, tags)
	if err != nil {
		return nil, err
	}
	q.setVersion(id)
	return q.ok(), nil
}

func deleteObjectTagging(q *request) (*response, error) {
	v, err := q.versionRef()
	if err != nil {
		return nil, err
	}
	id, err := q.h.backend.DeleteTags(q.r.Context(), q.acct, v)
	if err != nil {
		return nil, err
	}
	q.setVersion(id)
	return q.withStatus(http.StatusNoContent), nil
}
