package s3api

import (
	"errors"
	"net/url"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// copySource is the object that x-amz-copy-source names.
type copySource struct {
	bucket  string
	key     storage.Key
	version string
}

// copySource returns the version that the request copies.
func (q *request) copySource() (copySource, error) {
	s, err := parseCopySource(q.hdr("X-Amz-Copy-Source"))
	if err == nil && s.version != "" {
		err = q.checkVersion(s.bucket, "x-amz-copy-source", s.version)
	}
	return s, err
}

// parseCopySource reads [/]bucket/key[?versionId=id], percent-encoded.
func parseCopySource(v string) (s copySource, err error) {
	sent := v
	bad := func(message string) error { return badValue("x-amz-copy-source", sent, message) }
	if strings.HasPrefix(v, "arn:") {
		return s, s3err.New(s3err.NotImplemented, "Copying through access points (an ARN in x-amz-copy-source) is not implemented.")
	}
	if strings.Contains(v, "  ") || strings.Contains(v, "\t") { // signed as one blank, so the same signature would be valid for another key
		return s, bad("Blanks in a copy source must be percent-encoded.")
	}
	if i := strings.LastIndex(v, "?versionId="); i >= 0 {
		s.version = v[i+len("?versionId="):]
		v = v[:i]
		if s.version == "" {
			return s, bad("Version id cannot be the empty string")
		}
		if s.version, err = url.PathUnescape(s.version); err != nil || s.version != "null" && !storage.ValidForeignID(s.version) {
			return s, badVersion("x-amz-copy-source", sent[i+len("?versionId="):])
		}
	}
	path, err := url.QueryUnescape(v) // S3 decodes a plus as a space
	if err != nil {
		return s, bad("Invalid copy source encoding")
	}
	name, key, ok := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if !ok || name == "" || key == "" {
		return s, explained(bad("Invalid copy source object key"), "x-amz-copy-source names a bucket and a key: sourcebucket/sourcekey")
	}
	if !validBucketName(name) {
		return s, bad("Invalid copy source bucket name")
	}
	s.bucket, s.key = name, storage.Key(key)
	return s, checkKey(key)
}

// failed returns the error of a copy that failed. The source cannot be a delete marker. Only if the request did not
// name the marker's version, the response has a header about the marker.
func (s copySource) failed(err error) error {
	switch {
	case !errs.Is(err, errs.IsDeleteMarker):
		return err
	case s.version != "":
		return s3err.New(s3err.InvalidRequest, "The source of a copy request may not specifically refer to a delete marker by version id.")
	}
	e := s3err.New(s3err.NoSuchKey, "", s3err.Field{Name: "Key", Value: string(s.key)})
	e.Header = []s3err.Field{{Name: "x-amz-delete-marker", Value: "true"}}
	return e
}

// directive reads x-amz-metadata-directive: true is REPLACE.
func (q *request) directive(canonical string) (replace bool, err error) {
	v, name := q.hdr(canonical), strings.ToLower(canonical)
	return v == "REPLACE", oneOf(name, v, "Unknown "+strings.ReplaceAll(strings.TrimPrefix(name, "x-amz-"), "-", " ")+".", "COPY", "REPLACE")
}

// copyInput reads the headers of a CopyObject.
func (q *request) copyInput(src copySource) (*objects.CopyInput, error) {
	conditions, err := q.sourceConditions()
	if err != nil {
		return nil, err
	}
	in := &objects.CopyInput{SourceBucket: src.bucket, SourceKey: src.key, SourceVersionID: src.version, Bucket: q.bucket, Key: q.key, SourceConditions: conditions, DefaultClass: q.defaultClass(),
		SourceCustomer: q.customerKey(sourceCustomerKeyPrefix), Encryption: q.encryptionAsked()}
	if in.Conditions, err = q.writeConditions(); err != nil {
		return nil, err
	}
	if in.ACL, err = q.aclAsked(); err != nil {
		return nil, err
	}
	replace, err := q.directive("X-Amz-Metadata-Directive")
	if err != nil {
		return nil, err
	}
	if in.ReplaceTags, err = q.directive(taggingDirective); err != nil {
		return nil, err
	}
	// Both values have the same result, because no object has annotations.
	if err := oneOf("x-amz-object-annotation-directive", q.hdr("X-Amz-Object-Annotation-Directive"),
		"The value of x-amz-object-annotation-directive must be COPY or EXCLUDE.", "COPY", "EXCLUDE"); err != nil {
		return nil, err
	}
	if in.Tags, err = q.tags(); err != nil {
		return nil, err
	}
	in.LegalHoldOff = q.legalHoldOff()
	if in.Retention, in.LegalHold, err = q.objectLock(); err != nil {
		return nil, err
	}
	if replace {
		in.Attributes, err = q.plainAttributes()
	} else if in.Redirect, err = q.redirect(); err == nil {
		in.StorageClass, err = q.storageClass()
	}
	if err != nil {
		return nil, err
	}
	if v := q.hdr("X-Amz-Checksum-Algorithm"); v != "" {
		if in.ChecksumAlgorithm = checksumByName(v); in.ChecksumAlgorithm == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			return nil, unsupportedAlgorithm()
		}
	}
	if in.Checksum, err = q.copyChecksum(); err != nil {
		return nil, err
	}
	in.AsItIs = in.Redirect == nil && !replace && in.SourceVersionID == "" && in.Encryption == nil &&
		q.hdr("X-Amz-Storage-Class") == "" && in.ChecksumAlgorithm == metapb.ChecksumAlgorithm_CHECKSUM_NONE
	return in, nil
}

// copyChecksum returns the checksum that the client expects of the copied bytes, or nil.
func (q *request) copyChecksum() (*metapb.Checksum, error) {
	sums, err := q.objectChecksums()
	switch {
	case err != nil || len(sums) == 0:
		return nil, err
	case sums[0].Composite:
		return nil, s3err.New(s3err.InvalidRequest, "A copy has no parts, so "+checksumHeader(sums[0].Algorithm)+" cannot be composite.")
	}
	return sums[0], nil
}

func copyObject(q *request) (*response, error) {
	if err := q.wholeObject(); err != nil {
		return nil, err
	}
	src, err := q.copySource()
	if err != nil {
		return nil, err
	}
	in, err := q.copyInput(src)
	if err != nil {
		return nil, err
	}
	out, err := q.h.backend.CopyObject(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, src.failed(err)
	}
	q.setVersion(out.VersionID) // unlike other writes, a copy also reports the null version
	q.setWriteExpiration(out)
	return q.copied("CopyObjectResult", out, in.SourceVersionID), nil
}

// copied returns the response to a copy. sourceVersion is the version that the request named.
func (q *request) copied(root string, out *objects.PutOutput, sourceVersion string) *response {
	if sourceVersion == "" && out.SourceVersionID != (storage.VersionID{}).String() { // S3 reports the null version only if the request named it
		sourceVersion = out.SourceVersionID
	}
	if sourceVersion != "" {
		q.set("x-amz-copy-source-version-id", sourceVersion)
	}
	q.setMade(out.Encryption)
	q.document(root)
	w := &q.out
	w.ETag(out.ETag)
	w.Time("LastModified", out.Modified)
	q.checksumElements(out.Checksums, 0, root == "CopyObjectResult")
	w.Close(root)
	return q.ok()
}

// checksumElements writes the elements of checksums.
func (q *request) checksumElements(sums []*metapb.Checksum, parts int, withType bool) {
	for i, c := range sums {
		tag := checksumElement(c.Algorithm)
		if tag == "" {
			continue
		}
		q.out.Raw(tag, checksumText(c, parts))
		if withType && i == 0 {
			q.out.Raw("ChecksumType", checksumType(c))
		}
	}
}

func uploadPartCopy(q *request) (*response, error) {
	id, number, err := q.partOfUpload()
	if err != nil {
		return nil, err
	}
	src, err := q.copySource()
	if err != nil {
		return nil, err
	}
	in := &objects.UploadPartCopyInput{SourceBucket: src.bucket, SourceKey: src.key, SourceVersionID: src.version, Bucket: q.bucket, Key: q.key, UploadID: id, Number: number,
		SourceCustomer: q.customerKey(sourceCustomerKeyPrefix), Customer: q.customerKey(customerKeyPrefix)}
	if in.SourceConditions, err = q.sourceConditions(); err != nil {
		return nil, err
	}
	if in.Checksum, err = q.copyChecksum(); err != nil {
		return nil, err
	}
	if in.Repeated, err = q.repeatedSettings(); err != nil {
		return nil, err
	}
	if v := q.hdr("X-Amz-Copy-Source-Range"); v != "" {
		if in.SourceRange = parseRange(v); in.SourceRange == nil || in.SourceRange.Suffix || in.SourceRange.Last < 0 {
			return nil, badValue("x-amz-copy-source-range", v, "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy")
		}
	}
	out, err := q.h.backend.UploadPartCopy(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, src.failed(badCopyRange(in.SourceRange, q.hdr("X-Amz-Copy-Source-Range"), err))
	}
	return q.copied("CopyPartResult", out, src.version), nil
}

// badCopyRange returns the error of a copy from a range that is not in the source. S3 uses other codes for this than
// for a read.
func badCopyRange(r *objects.Range, sent string, err error) error {
	var outside *objects.RangeError
	switch {
	case r == nil || !errors.As(err, &outside):
		return err
	case r.First >= outside.Size:
		return s3err.New(s3err.InvalidRequest, "The specified copy range is invalid for the source object size")
	}
	return badValue("x-amz-copy-source-range", sent, "Range specified is not valid for source object of size: "+itoa(outside.Size))
}
