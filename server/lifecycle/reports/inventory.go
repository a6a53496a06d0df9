package reports

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// InventoryQuery selects the contents of an inventory.
type InventoryQuery struct {
	Bucket string
	Prefix string   // of the keys
	All    bool     // all versions and delete markers; otherwise, only current versions
	Fields []string // by S3's names, in addition to Bucket and Key; empty: all
	Header bool     // a first line with the column names, which S3 puts into a separate file
}

// inventoryRow contains everything from which column values are derived.
type inventoryRow struct {
	*rangestate.LifecycleRow
	bucket *metapb.SysBucket
	day    time.Duration
}

// inventoryField is a column. value returns "" if there is no value, such as for a delete marker.
type inventoryField struct {
	name     string
	versions bool // only in an inventory of all versions, unless requested
	value    func(r *inventoryRow) string
}

// inventoryFields returns the columns in the order of S3 Inventory, with values as of nowMS (Unix time in ms).
func inventoryFields(nowMS int64) []inventoryField {
	ofObject := func(value func(*metapb.ObjectRow) string) func(*inventoryRow) string {
		return func(r *inventoryRow) string {
			if r.Object.DeleteMarker {
				return ""
			}
			return value(r.Object)
		}
	}
	return []inventoryField{
		{"Bucket", false, func(r *inventoryRow) string { return r.bucket.Name }},
		{"Key", false, func(r *inventoryRow) string { return string(s3xml.AppendURL(nil, string(r.Key))) }},
		{"VersionId", true, func(r *inventoryRow) string { return rangestate.IDOf(r.Object).String() }},
		{"IsLatest", true, func(r *inventoryRow) string { return strconv.FormatBool(r.Newest) }},
		{"IsDeleteMarker", true, func(r *inventoryRow) string { return strconv.FormatBool(r.Object.DeleteMarker) }},
		{"Size", false, ofObject(func(o *metapb.ObjectRow) string { return strconv.FormatUint(o.Size, 10) })},
		{"LastModifiedDate", false, func(r *inventoryRow) string { return inventoryTime(r.Object.ModifiedMs) }},
		{"ETag", false, ofObject(func(o *metapb.ObjectRow) string { return o.Etag })},
		{"StorageClass", false, ofObject(func(o *metapb.ObjectRow) string {
			if class := o.GetAttributes().GetStorageClass(); class != "" {
				return class
			}
			return string(storage.Standard)
		})},
		{"IsMultipartUploaded", false, ofObject(func(o *metapb.ObjectRow) string { return strconv.FormatBool(o.GetData().GetParts() > 0) })},
		{"EncryptionStatus", false, ofObject(encryptionStatus)},
		{"ObjectLockRetainUntilDate", false, ofObject(func(o *metapb.ObjectRow) string {
			if o.GetAttributes().GetLockMode() == "" {
				return ""
			}
			return inventoryTime(o.Attributes.LockUntilMs)
		})},
		{"ObjectLockMode", false, ofObject(func(o *metapb.ObjectRow) string { return o.GetAttributes().GetLockMode() })},
		{"ObjectLockLegalHoldStatus", false, ofObject(func(o *metapb.ObjectRow) string {
			if o.GetAttributes().GetLegalHold() {
				return "On"
			}
			return "Off"
		})},
		{"IntelligentTieringAccessTier", false, ofObject(func(o *metapb.ObjectRow) string {
			if o.GetAttributes().GetStorageClass() != string(storage.IntelligentTiering) {
				return ""
			}
			tier := rangestate.TierOf(o, nowMS)
			if tier == metapb.Tiering_ARCHIVE_INSTANT {
				return "ARCHIVE_INSTANT_ACCESS"
			}
			return tier.String()
		})},
		{"ChecksumAlgorithm", false, ofObject(func(o *metapb.ObjectRow) string {
			var names []string
			for _, c := range o.Checksums {
				names = append(names, strings.TrimPrefix(c.Algorithm.String(), "CHECKSUM_"))
			}
			return strings.Join(names, ",")
		})},
		{"ObjectOwner", false, func(r *inventoryRow) string { return r.Object.Owner }},
		{"LifecycleExpirationDate", false, expirationDate},
	}
}

// encryptionStatus returns S3's name for the encryption of an object.
func encryptionStatus(o *metapb.ObjectRow) string {
	if mode := o.GetAttributes().GetEncryption().GetMode(); mode != metapb.Encryption_NONE {
		return strings.ReplaceAll(mode.String(), "_", "-")
	}
	return "NOT-SSE"
}

// inventoryTime formats a time as S3 Inventory does.
func inventoryTime(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// expirationDate returns when the bucket's rules will expire a current version.
func expirationDate(r *inventoryRow) string {
	o := r.Object
	if !r.Newest || o.DeleteMarker {
		return ""
	}
	at, _, ok := rules.Expires(r.bucket.Lifecycle, rules.Object{
		Kind: rules.Current, Key: storage.Key(r.Key), Size: o.Size, Tags: o.GetAttributes().GetTags(), ModifiedMS: o.ModifiedMs,
		Class: storage.StorageClass(o.GetAttributes().GetStorageClass()),
	}, r.day)
	if !ok {
		return ""
	}
	return inventoryTime(at.UnixMilli())
}

// pickFields returns the requested columns in S3's order.
func pickFields(q *InventoryQuery, nowMS int64) ([]inventoryField, error) {
	all := inventoryFields(nowMS)
	for _, name := range q.Fields {
		if !slices.ContainsFunc(all, func(f inventoryField) bool { return f.name == name }) {
			var names []string
			for _, f := range all {
				names = append(names, f.name)
			}
			return nil, errs.Newf(errs.InvalidArgument, "inventory", "", "there is no field %q: there are %s", name, strings.Join(names, ", "))
		}
	}
	return slices.DeleteFunc(all, func(f inventoryField) bool {
		switch {
		case f.name == "Bucket" || f.name == "Key" || slices.Contains(q.Fields, f.name):
			return false
		case f.versions:
			return !q.All
		}
		return len(q.Fields) > 0
	}), nil
}

// Inventory lists a bucket as CSV, like S3 Inventory: every value is quoted, and keys are percent-encoded. Rows are
// sorted by key, and the newest version of a key comes first. Inventory calls ready before it writes the first byte.
// Earlier errors concern the query. It returns the number of rows without the header. Versions written in the meantime
// may or may not be listed. A version that exists all the time is listed once. Errors: NoSuchBucket, InvalidArgument.
func (rep *Reporter) Inventory(ctx context.Context, q InventoryQuery, w io.Writer, ready func()) (rows int64, err error) {
	fields, err := pickFields(&q, rep.Now().UnixMilli())
	if err != nil {
		return 0, err
	}
	b, err := rep.Meta.BucketNamed(ctx, q.Bucket)
	if err != nil {
		return 0, err
	}
	ready()
	var lines []byte
	if q.Header {
		lines = appendLine(lines, fields, func(f *inventoryField) string { return f.name })
	}
	query := rangestate.SurveyQuery{Bucket: storage.BucketID(b.Id), Prefix: q.Prefix, Current: !q.All}
	for {
		page, next, err := rep.Meta.Survey(ctx, query)
		if err != nil {
			return rows, err
		}
		for i := range page {
			r := inventoryRow{&page[i], b, rep.Day}
			lines = appendLine(lines, fields, func(f *inventoryField) string { return f.value(&r) })
		}
		if _, err := w.Write(lines); err != nil {
			return rows, err
		}
		lines = lines[:0]
		rows += int64(len(page))
		if next == nil {
			return rows, nil
		}
		query.After = next
	}
}

// appendLine appends a line in which every value is quoted, as in S3's files. encoding/csv would quote only the values
// that need it.
func appendLine(lines []byte, fields []inventoryField, value func(*inventoryField) string) []byte {
	for i := range fields {
		if i > 0 {
			lines = append(lines, ',')
		}
		lines = append(lines, '"')
		lines = append(lines, strings.ReplaceAll(value(&fields[i]), `"`, `""`)...)
		lines = append(lines, '"')
	}
	return append(lines, '\n')
}
