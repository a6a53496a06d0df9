package importer

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/codec/checksum"
)

const (
	metaPrefix       = "X-Amz-Meta-"
	encryptionHeader = "X-Amz-Server-Side-Encryption"
	customerHeader   = encryptionHeader + "-Customer-"
)

// attributes returns everything that the old store says about a version, except its storage class.
func (src *source) attributes(ctx context.Context, a *objectResponse) (out *metapb.Attributes, err error) {
	out = attributesOf(a.header)
	out.Tags, err = src.tags(ctx, a)
	return out, err
}

// attributesOf returns the attributes in the headers of a version, as a PUT with these headers stores them.
func attributesOf(h http.Header) *metapb.Attributes {
	contentType := headerKV("", h["Content-Type"])
	a := &metapb.Attributes{ContentType: contentType.Value, RawContentType: contentType.Raw}
	for _, name := range []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires", "x-amz-website-redirect-location"} {
		if kv := headerKV(name, h.Values(name)); kv.Value != "" {
			a.Headers = append(a.Headers, kv)
		}
	}
	for name, values := range h {
		if name, ok := strings.CutPrefix(name, metaPrefix); ok && name != "" {
			a.User = append(a.User, headerKV(strings.ToLower(name), values))
		}
	}
	sortKVs(a.User)
	a.LegalHold = strings.EqualFold(h.Get("X-Amz-Object-Lock-Legal-Hold"), "ON")
	a.LegalHoldOff = strings.EqualFold(h.Get("X-Amz-Object-Lock-Legal-Hold"), "OFF")
	mode := strings.ToUpper(h.Get("X-Amz-Object-Lock-Mode"))
	if until, err := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date")); err == nil && (mode == "GOVERNANCE" || mode == "COMPLIANCE") {
		a.LockMode, a.LockUntilMs = mode, until.UnixMilli()
	}
	switch {
	case h.Get(customerHeader+"Algorithm") != "":
		a.Encryption = &metapb.Encryption{Mode: metapb.Encryption_SSE_C}
	case h.Get(encryptionHeader) != "": // see objects.ImportWriter
		a.Encryption = &metapb.Encryption{Mode: metapb.Encryption_SSE_S3}
	}
	return a
}

// headerKV returns a header as it is stored. Bytes that are not UTF-8 are kept, next to their reading as Latin-1.
func headerKV(name string, values []string) *metapb.KV {
	value := strings.Join(values, ",")
	if utf8.ValidString(value) {
		return &metapb.KV{Name: name, Value: value}
	}
	latin := make([]rune, len(value))
	for i := range latin {
		latin[i] = rune(value[i])
	}
	return &metapb.KV{Name: name, Value: string(latin), Raw: []byte(value)}
}

func sortKVs(all []*metapb.KV) []*metapb.KV {
	slices.SortFunc(all, func(a, b *metapb.KV) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// propertiesOutdated reports whether a version has other tags or locks in the old store, which no client has changed in
// cairn.
func propertiesOutdated(row *metapb.ObjectRow, reported *metapb.Attributes) bool {
	a := row.GetAttributes()
	tags, hold, retention := rangestate.ClientChanges(row)
	return (tags == 0 && !slices.EqualFunc(a.GetTags(), reported.Tags, metapb.Equal)) ||
		hold == 0 && a.GetLegalHold() != reported.LegalHold ||
		retention == 0 && (a.GetLockMode() != reported.LockMode || a.GetLockUntilMs() != reported.LockUntilMs)
}

// conflictingProperties reports which properties of a version have changed in both stores, and differ.
func conflictingProperties(row *metapb.ObjectRow, reported *metapb.Attributes) (which [rangestate.PropertyCount]bool) {
	for i, changed := range rangestate.ChangedByClients(row) {
		if baseline := rangestate.Baseline(row)[i]; changed && baseline != 0 {
			there := rangestate.PropertiesOf(reported)[i]
			which[i] = there != baseline && there != rangestate.PropertiesOf(row.Attributes)[i]
		}
	}
	return which
}

// hasPropertyConflict reports whether any property of a version is contested.
func hasPropertyConflict(row *metapb.ObjectRow, reported *metapb.Attributes) bool {
	return conflictingProperties(row, reported) != [rangestate.PropertyCount]bool{}
}

// checksumsOf returns the checksum in the headers of a whole version, if there is one.
func checksumsOf(h http.Header) []*metapb.Checksum {
	for alg := metapb.ChecksumAlgorithm_CRC32; alg <= metapb.ChecksumAlgorithm_XXHASH128; alg++ {
		text, _, composite := strings.Cut(h.Get("X-Amz-Checksum-"+checksum.Name(alg)), "-")
		if text == "" {
			continue
		}
		if value, err := base64.StdEncoding.DecodeString(text); err == nil && len(value) == checksum.New(alg).Size() {
			return []*metapb.Checksum{{Algorithm: alg, Value: value, Composite: composite || h.Get("X-Amz-Checksum-Type") == "COMPOSITE"}}
		}
	}
	return nil
}
