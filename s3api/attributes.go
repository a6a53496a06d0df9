package s3api

import (
	"net/http"
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
)

// attributeSet contains the attributes that a GetObjectAttributes requests.
type attributeSet struct{ etag, checksum, parts, class, size bool }

// attributeSet reads x-amz-object-attributes.
func (q *request) attributeSet() (s attributeSet, err error) {
	v := strings.Join(q.r.Header["X-Amz-Object-Attributes"], ",")
	if strings.TrimSpace(v) == "" {
		return s, s3err.New(s3err.InvalidRequest, "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty")
	}
	for name := range strings.SplitSeq(v, ",") {
		switch strings.TrimSpace(name) {
		case "ETag":
			s.etag = true
		case "Checksum":
			s.checksum = true
		case "ObjectParts":
			s.parts = true
		case "StorageClass":
			s.class = true
		case "ObjectSize":
			s.size = true
		default:
			return s, badValue("x-amz-object-attributes", name, "Invalid attribute name specified.")
		}
	}
	return s, nil
}

// partsPage is the requested page of an object's parts, with its content.
type partsPage struct {
	after, max int
	parts      []objects.Part
	more       bool
}

func getObjectAttributes(q *request) (*response, error) {
	set, err := q.attributeSet()
	if err != nil {
		return nil, err
	}
	version, err := q.version()
	if err != nil {
		return nil, err
	}
	var page partsPage
	if page.max, err = parseLimit("x-amz-max-parts", q.hdr("X-Amz-Max-Parts"), listMax, listMax); err != nil {
		return nil, err
	}
	if page.after, err = parseLimit("x-amz-part-number-marker", q.hdr("X-Amz-Part-Number-Marker"), 0, s3xml.PartsMax); err != nil {
		return nil, err
	}
	in := &objects.GetInput{Bucket: q.bucket, Key: q.key, VersionID: version, Customer: q.customerKey(customerKeyPrefix)}
	if in.Conditions, err = q.readConditions(); err != nil {
		return nil, err
	}
	var o *objects.Object
	if set.parts && page.max > 0 {
		if err := q.reservePage(int64(page.max) * partEntryBytes); err != nil {
			return nil, err
		}
		o, page.parts, page.more, err = q.h.backend.ObjectParts(q.r.Context(), q.acct, in, page.after, page.max)
	} else {
		o, err = q.h.backend.HeadObject(q.r.Context(), q.acct, in)
	}
	if err != nil {
		return nil, err
	}
	q.setVersion(o.VersionID)
	q.set("Last-Modified", httpTime(o.Modified))
	if o.NotModified {
		q.set("ETag", `"`+o.ETag+`"`)
		return q.withStatus(http.StatusNotModified), nil
	}
	q.document("GetObjectAttributesResponse")
	w := &q.out
	if set.etag {
		w.Text("ETag", o.ETag) // here without its quotes
	}
	if set.checksum && len(o.Checksums) > 0 {
		w.Open("Checksum")
		q.checksumElements(o.Checksums, 0, true) // only here, S3 omits the -N of a composite checksum
		w.Close("Checksum")
	}
	if set.parts && o.Parts > 0 {
		q.objectParts(o, page)
	}
	if set.class {
		w.Raw("StorageClass", classOf(o.Attributes.GetStorageClass()))
	}
	if set.size {
		w.Int("ObjectSize", o.Size)
	}
	w.Close("GetObjectAttributesResponse")
	return q.ok(), nil
}

func (q *request) objectParts(o *objects.Object, page partsPage) {
	next := page.after
	if n := len(page.parts); n > 0 {
		next = page.parts[n-1].Number
	}
	w := &q.out
	w.Open("ObjectParts")
	w.Int("PartsCount", int64(o.Parts))
	w.Int("PartNumberMarker", int64(page.after))
	w.Int("NextPartNumberMarker", int64(next))
	w.Int("MaxParts", int64(page.max))
	w.Bool("IsTruncated", page.more)
	for _, p := range page.parts {
		w.Open("Part")
		w.Int("PartNumber", int64(p.Number))
		w.Int("Size", p.Size)
		q.checksumElements(p.Checksums, 0, false)
		w.Close("Part")
	}
	w.Close("ObjectParts")
}
