package s3api

import (
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/codec/checksum"
)

const listMax = 1000 // S3: entries of one listing page

// listing contains the parameters that all listings of a bucket have in common.
type listing struct {
	prefix, delimiter string
	max               int
	url               bool // encoding-type=url
	restores          bool // x-amz-optional-object-attributes requests the restore status of objects
}

// listing reads the parameters, and reserves the memory for the page.
func (q *request) listing(maxName string) (l listing, err error) {
	l.prefix, _ = q.param("prefix")
	l.delimiter, _ = q.param("delimiter")
	encoding, encoded := q.param("encoding-type")
	if l.url = encoding == "url"; encoded && !l.url {
		return l, badValue("encoding-type", encoding, "Invalid Encoding Method specified in Request")
	}
	if l.max, err = q.limit(maxName, listMax, listMax); err != nil {
		return l, err
	}
	if q.op.name != "ListMultipartUploads" {
		if l.restores, err = q.restoreListed(); err != nil {
			return l, err
		}
	}
	return l, q.reserveListing(l.max)
}

// list gets the page that follows after from the backend. An empty page is complete, as at S3.
func (q *request) list(l listing, after string) (*objects.ListOutput, error) {
	out, err := q.h.backend.ListObjects(q.r.Context(), q.acct, &objects.ListInput{Bucket: q.bucket, Prefix: l.prefix, Delimiter: l.delimiter, After: after, Max: l.max})
	if err != nil {
		return nil, err
	}
	if l.max == 0 {
		out.Truncated = false
	}
	return out, nil
}

// listHead begins the document of a listing with the elements that all listings have.
func (q *request) listHead(root string, l listing) {
	if l.max > 100 {
		q.long()
	}
	q.document(root)
	w := &q.out
	w.URL = l.url
	w.Raw("Name", q.bucket)
	if q.op.name == "ListObjects" { // the only listing that returns the prefix as it was sent, because SDKs do not decode it
		w.Text("Prefix", l.prefix)
	} else {
		w.Name("Prefix", l.prefix)
	}
	if l.delimiter != "" {
		w.Name("Delimiter", l.delimiter)
	}
	if l.url {
		w.Raw("EncodingType", "url")
	}
}

func (q *request) commonPrefixes(prefixes []string) {
	w := &q.out
	for _, p := range prefixes {
		w.Open("CommonPrefixes")
		w.Name("Prefix", p)
		w.Close("CommonPrefixes")
	}
}

func listObjectsV1(q *request) (*response, error) {
	kind, _ := q.param("list-type")
	if err := oneOf("list-type", kind, "", "1"); err != nil {
		return nil, err
	}
	l, err := q.listing("max-keys")
	if err != nil {
		return nil, err
	}
	marker, _ := q.param("marker")
	out, err := q.list(l, marker)
	if err != nil {
		return nil, err
	}
	q.listHead("ListBucketResult", l)
	w := &q.out
	w.Name("Marker", marker)
	w.Int("MaxKeys", int64(l.max))
	w.Bool("IsTruncated", out.Truncated)
	if out.Truncated && l.delimiter != "" { // otherwise, the last key is the next marker
		w.Name("NextMarker", out.Next)
	}
	for _, o := range out.Objects {
		w.Open("Contents")
		q.entry(o, true, l.restores)
		w.Close("Contents")
	}
	q.commonPrefixes(out.CommonPrefixes)
	w.Close("ListBucketResult")
	return q.ok(), nil
}

func listObjectsV2(q *request) (*response, error) {
	l, err := q.listing("max-keys")
	if err != nil {
		return nil, err
	}
	startAfter, hasStart := q.param("start-after")
	token, hasToken := q.param("continuation-token")
	after := startAfter
	if hasToken { // an empty token is invalid, because the listing would start over
		if after, err = decodeToken(token); err != nil {
			return nil, err
		}
	}
	owner, _ := q.param("fetch-owner")
	fetchOwner, err := flag("fetch-owner", owner)
	if err != nil {
		return nil, err
	}
	out, err := q.list(l, after)
	if err != nil {
		return nil, err
	}
	var metadata []entryDetails
	if q.listsMetadata() {
		if metadata, err = q.describeAll(len(out.Objects), func(i int) *objects.Object { return out.Objects[i] }); err != nil {
			return nil, err
		}
	}
	q.listHead("ListBucketResult", l)
	w := &q.out
	if hasStart {
		w.Name("StartAfter", startAfter)
	}
	if hasToken {
		w.Text("ContinuationToken", token)
	}
	if out.Truncated {
		w.Raw("NextContinuationToken", encodeToken(out.Next))
	}
	w.Int("KeyCount", int64(len(out.Objects)+len(out.CommonPrefixes)))
	w.Int("MaxKeys", int64(l.max))
	w.Bool("IsTruncated", out.Truncated)
	for i, o := range out.Objects {
		w.Open("Contents")
		q.entry(o, fetchOwner, l.restores)
		q.entryMetadata(metadata, i)
		w.Close("Contents")
	}
	q.commonPrefixes(out.CommonPrefixes)
	w.Close("ListBucketResult")
	return q.ok(), nil
}

// entry writes the elements of one object of a listing.
func (q *request) entry(o *objects.Object, owner, restore bool) {
	q.out.Name("Key", string(o.Key))
	q.entryFields(o, owner, restore)
}

// entryFields writes the elements that follow the key and the version of an object in a listing.
func (q *request) entryFields(o *objects.Object, owner, restore bool) {
	w := &q.out
	w.Time("LastModified", o.Modified)
	w.ETag(o.ETag)
	for _, c := range o.Checksums {
		w.Raw("ChecksumAlgorithm", checksum.Name(c.Algorithm))
	}
	if len(o.Checksums) > 0 {
		w.Raw("ChecksumType", checksumType(o.Checksums[0]))
	}
	w.Int("Size", o.Size)
	if owner {
		q.owner("Owner", o.Owner)
	}
	w.Raw("StorageClass", classOf(o.Attributes.GetStorageClass()))
	if restore {
		q.writeRestore(o)
	}
}

func classOf(c string) string {
	if c == "" {
		return string(storage.Standard)
	}
	return c
}
