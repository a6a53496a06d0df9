package s3api

import (
	"errors"
	"net/http"
	"strconv"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
)

// uploadID returns the upload that the request names. The store knows whether it exists.
func (q *request) uploadID() (string, error) {
	v, _ := q.param("uploadId")
	if v == "" {
		return "", s3err.New(s3err.NoSuchUpload, "")
	}
	return v, nil
}

// partOfUpload returns the upload and the part number that the request names.
func (q *request) partOfUpload() (id string, number int, err error) {
	if id, err = q.uploadID(); err != nil {
		return "", 0, err
	}
	v, _ := q.param("partNumber")
	number, err = partNumber(v)
	return id, number, err
}

func createUpload(q *request) (*response, error) {
	if q.acct.ID == "" { // regardless of policies, because no listing of objects shows the parts
		return nil, s3err.New(s3err.AccessDenied, "Anonymous users cannot initiate multipart uploads.  Please authenticate.")
	}
	if err := q.noVersion(); err != nil {
		return nil, err
	}
	attrs, err := q.attributes()
	if err != nil {
		return nil, err
	}
	if err := q.uploadChecksum(attrs); err != nil {
		return nil, err
	}
	acl, err := q.aclAsked()
	if err != nil {
		return nil, err
	}
	up, err := q.h.backend.CreateUpload(q.r.Context(), q.acct, &objects.CreateUploadInput{Bucket: q.bucket, Key: q.key, Attributes: attrs, DefaultClass: q.defaultClass(), ACL: acl, Encryption: q.encryptionAsked()})
	if err != nil {
		return nil, err
	}
	q.setAbort(&up)
	q.setMade(up.Attributes.GetEncryption())
	if a := attrs.ChecksumAlgorithm; a != metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		q.set("x-amz-checksum-algorithm", checksum.Name(a))
		q.set("x-amz-checksum-type", uploadType(attrs))
	}
	q.document("InitiateMultipartUploadResult")
	w := &q.out
	w.Raw("Bucket", q.bucket)
	w.Text("Key", string(q.key))
	w.Text("UploadId", up.ID)
	w.Close("InitiateMultipartUploadResult")
	return q.ok(), nil
}

func uploadType(a *metapb.Attributes) string {
	if a.GetChecksumFullObject() {
		return "FULL_OBJECT"
	}
	return "COMPOSITE"
}

// checksumType reads x-amz-checksum-type, which is not case-sensitive.
func (q *request) checksumType() string { return strings.ToUpper(q.hdr("X-Amz-Checksum-Type")) }

// uploadChecksum reads the algorithm and the type of the future object's checksum.
func (q *request) uploadChecksum(a *metapb.Attributes) error {
	name, kind := q.hdr("X-Amz-Checksum-Algorithm"), q.checksumType()
	if name == "" {
		if kind != "" {
			return s3err.New(s3err.InvalidRequest, "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.")
		}
		return nil
	}
	alg := checksumByName(name)
	if alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		return unsupportedAlgorithm()
	}
	a.ChecksumAlgorithm = alg
	mismatch := s3err.New(s3err.InvalidRequest, "The "+kind+" checksum type cannot be used with the "+strings.ToLower(name)+" checksum algorithm.")
	switch kind {
	case "":
		a.ChecksumFullObject = alg == metapb.ChecksumAlgorithm_CRC64NVME
	case "FULL_OBJECT":
		if !checksum.Linear(alg) {
			return mismatch
		}
		a.ChecksumFullObject = true
	case "COMPOSITE":
		if alg == metapb.ChecksumAlgorithm_CRC64NVME {
			return mismatch
		}
	default:
		return badChecksumHeader("x-amz-checksum-type")
	}
	return nil
}

// repeatedSettings returns the settings of the upload that a part or a completion names.
func (q *request) repeatedSettings() (objects.RepeatedSettings, error) {
	r := objects.RepeatedSettings{Encryption: q.encryptionAsked()}
	if r.Encryption != nil && q.op.name != "CompleteMultipartUpload" { // clients rely on parts ignoring the details of SSE-KMS
		r.Encryption = &objects.EncryptionInput{Mode: r.Encryption.Mode}
	}
	class, err := q.storageClass()
	if q.hdr("X-Amz-Storage-Class") != "" {
		r.Class = storage.StorageClass(classOf(class))
	}
	return r, err
}

func uploadPart(q *request) (*response, error) {
	id, number, err := q.partOfUpload()
	if err != nil {
		return nil, err
	}
	in := &objects.UploadPartInput{Bucket: q.bucket, Key: q.key, UploadID: id, Number: number, Customer: q.customerKey(customerKeyPrefix)}
	if in.Repeated, err = q.repeatedSettings(); err != nil {
		return nil, err
	}
	if in.Body, err = q.objectBody(); err != nil {
		return nil, err
	}
	out, err := q.h.backend.UploadPart(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, err
	}
	q.putHeaders(out, false)
	return q.ok(), nil
}

// getPart returns a part of an upload that is in progress or was completed recently.
func getPart(q *request) (*response, error) {
	id, number, err := q.partOfUpload()
	if err != nil {
		return nil, err
	}
	in := &objects.GetPartInput{Bucket: q.bucket, Key: q.key, UploadID: id, Number: number, Range: parseRange(q.hdr("Range")), Customer: q.customerKey(customerKeyPrefix)}
	o, completed, err := q.h.backend.GetPart(q.r.Context(), q.acct, in)
	if errs.Is(err, errs.NotFound) {
		err = s3err.New(s3err.NoSuchPart, "", s3err.Field{Name: "PartNumber", Value: strconv.Itoa(number)})
	}
	if err != nil {
		return nil, err
	}
	said := len(q.headers)
	status, err := q.objectHeaders(o, &objects.GetInput{})
	if err != nil {
		o.Close()
		return nil, err
	}
	q.set("x-amz-multipart-upload-status", map[bool]string{true: "COMPLETED", false: "IN_PROGRESS"}[completed])
	q.resp.stream = &stream{q: q, o: o, status: status, again: getPart, said: said}
	return &q.resp, nil
}

func abortUpload(q *request) (*response, error) {
	id, err := q.uploadID()
	if err != nil {
		return nil, err
	}
	err = q.h.backend.AbortUpload(q.r.Context(), q.acct, q.bucket, q.key, id)
	if errs.Is(err, errs.NoSuchUpload) && q.hasMinIOErrors() { // there, it succeeds like the delete of a missing key
		err = q.h.backend.Authorize(q.r.Context(), q.acct, q.bucket, q.key)
	}
	if err != nil {
		return nil, err
	}
	return q.withStatus(http.StatusNoContent), nil
}

// completeInput reads a CompleteMultipartUpload.
func (q *request) completeInput() (*objects.CompleteInput, error) {
	id, err := q.uploadID()
	if err != nil {
		return nil, err
	}
	in := &objects.CompleteInput{Bucket: q.bucket, Key: q.key, UploadID: id, Customer: q.customerKey(customerKeyPrefix)}
	if in.Conditions, err = q.writeConditions(); err != nil {
		return nil, err
	}
	if in.Repeated, err = q.repeatedSettings(); err != nil {
		return nil, err
	}
	if v := q.hdr("X-Amz-Mp-Object-Size"); v != "" {
		n, ok := byteCount(v)
		if !ok {
			return nil, s3err.New(s3err.InvalidRequest, "Value for x-amz-mp-object-size header is invalid: '"+errs.Clip(v)+"'")
		}
		in.Size = &n
	}
	in.ChecksumType = q.checksumType()
	// Here, the checksum headers describe the object, not the body of this request.
	if in.Checksums, err = q.objectChecksums(); err != nil {
		return nil, err
	}
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	parts, err := s3xml.ParseComplete(doc)
	if err != nil {
		return nil, xmlError(err)
	}
	for _, p := range parts {
		for _, name := range p.Unknown {
			if isUnsafeToIgnore(name) {
				return nil, xmlError(&s3xml.Unsupported{Element: errs.Clip(name)})
			}
			q.h.ignored.elements.log(q.h.cfg.Logger, "element", name, q.op.name)
		}
	}
	in.Parts, err = completeParts(parts)
	return in, err
}

// objectChecksums reads the checksum of the entire object from the headers.
func (q *request) objectChecksums() (out []*metapb.Checksum, err error) {
	kind := q.checksumType()
	if kind != "" && kind != "COMPOSITE" && kind != "FULL_OBJECT" {
		return nil, badChecksumHeader("x-amz-checksum-type")
	}
	for name, values := range q.r.Header {
		alg := checksumOfHeader(name)
		if alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			continue
		}
		c, ok := parseChecksum(alg, values[0], true)
		if !ok {
			return nil, badChecksumHeader(checksumHeader(alg))
		}
		if kind == "FULL_OBJECT" && c.Composite {
			return nil, s3err.New(s3err.InvalidRequest, "The value of "+checksumHeader(alg)+" is not of the type that x-amz-checksum-type says.")
		}
		if kind == "COMPOSITE" {
			c.Composite = true
		}
		out = append(out, c)
		delete(q.r.Header, name)
	}
	delete(q.r.Header, "X-Amz-Sdk-Checksum-Algorithm")
	if len(out) > 1 {
		return nil, s3err.New(s3err.InvalidRequest, "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
	}
	return out, nil
}

// completeParts returns the parts that the client names, in order. If a part was sent again while its first upload was
// in progress, the client may name it twice in a row. Then the last entry applies, as at S3 according to the public
// test suite.
func completeParts(parts []s3xml.CompletePart) ([]objects.CompletePart, error) {
	out := make([]objects.CompletePart, 0, len(parts))
	for _, p := range parts {
		if p.Number < 1 { // a number that is too large fails later: there is no such part
			return nil, badValue("PartNumber", strconv.Itoa(p.Number), "PartNumber must be >= 1")
		}
		part := objects.CompletePart{Number: p.Number, ETag: unquote(p.ETag)}
		for _, s := range p.Checksums {
			alg := checksumByName(s.Algorithm)
			if alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
				return nil, s3err.New(s3err.NotImplemented, "The element Checksum"+errs.Clip(s.Algorithm)+" implies functionality that is not implemented.")
			}
			c, ok := parseChecksum(alg, s.Value, false)
			if !ok {
				return nil, badValue("Checksum", s.Value, "The checksum of part "+strconv.Itoa(p.Number)+" is not valid.")
			}
			part.Checksums = append(part.Checksums, c)
		}
		switch n := len(out); {
		case n == 0 || out[n-1].Number < part.Number:
			out = append(out, part)
		case out[n-1].Number == part.Number:
			out[n-1] = part
		default:
			return nil, s3err.New(s3err.InvalidPartOrder, "")
		}
	}
	return out, nil
}

func completeUpload(q *request) (*response, error) {
	in, err := q.completeInput()
	if err != nil {
		return nil, err
	}
	out, err := q.h.backend.CompleteUpload(q.r.Context(), q.acct, in)
	if err != nil {
		return nil, describePart(err, in)
	}
	q.setWritten(out.VersionID)
	q.setEncryption(out.Encryption)
	q.setWriteExpiration(out)
	q.document("CompleteMultipartUploadResult")
	w := &q.out
	w.Text("Location", q.location())
	w.Raw("Bucket", q.bucket)
	w.Text("Key", string(q.key))
	w.ETag(out.ETag)
	q.checksumElements(out.Checksums, len(in.Parts), true)
	w.Close("CompleteMultipartUploadResult")
	return q.ok(), nil
}

// describePart adds the elements that identify the part for which a completion was rejected.
func describePart(err error, in *objects.CompleteInput) error {
	var part *objects.CompleteError
	if !errors.As(err, &part) {
		return err
	}
	e := *s3err.From(err)
	e.Fields = []s3err.Field{{Name: "UploadId", Value: errs.Clip(in.UploadID)}}
	if e.Code == s3err.EntityTooSmall {
		e.Fields = []s3err.Field{{Name: "ProposedSize", Value: itoa(part.Size)}, {Name: "MinSizeAllowed", Value: itoa(storage.PartBytesMin)}}
	}
	e.Fields = append(e.Fields, s3err.Field{Name: "PartNumber", Value: strconv.Itoa(part.Number)}, s3err.Field{Name: "ETag", Value: errs.Clip(part.ETag)})
	return &e
}

// location returns the object's URL as this client reaches it.
func (q *request) location() string {
	scheme := "http://"
	// A proxy on this machine need not be configured for this, because only the sender of the header sees the result.
	if q.r.TLS != nil || q.hdr("X-Forwarded-Proto") == "https" && q.fromLoopback() {
		scheme = "https://"
	}
	path := string(q.key)
	if q.h.bucketOfHost(q.r.Host) == "" {
		path = q.bucket + "/" + path
	}
	return scheme + q.r.Host + "/" + string(s3xml.AppendURL(nil, path))
}

func listParts(q *request) (*response, error) {
	id, err := q.uploadID()
	if err != nil {
		return nil, err
	}
	maxParts, err := q.limit("max-parts", listMax, listMax)
	if err != nil {
		return nil, err
	}
	after, err := q.limit("part-number-marker", 0, s3xml.PartsMax)
	if err != nil {
		return nil, err
	}
	if err := q.reservePage(int64(maxParts) * partEntryBytes); err != nil {
		return nil, err
	}
	out, err := q.h.backend.ListParts(q.r.Context(), q.acct, &objects.ListPartsInput{Bucket: q.bucket, Key: q.key, UploadID: id, After: after, Max: maxParts})
	if err != nil {
		return nil, err
	}
	q.setAbort(&out.Upload)
	q.document("ListPartsResult")
	w := &q.out
	w.Raw("Bucket", q.bucket)
	w.Text("Key", string(q.key))
	w.Text("UploadId", id)
	q.owner("Initiator", out.Upload.Owner)
	q.owner("Owner", out.Upload.Owner)
	w.Raw("StorageClass", classOf(out.Upload.Attributes.GetStorageClass()))
	w.Int("PartNumberMarker", int64(after))
	w.Int("NextPartNumberMarker", int64(out.Next))
	w.Int("MaxParts", int64(maxParts))
	w.Bool("IsTruncated", out.Truncated && maxParts > 0)
	q.uploadChecksumElements(out.Upload.Attributes)
	for _, p := range out.Parts {
		w.Open("Part")
		w.Int("PartNumber", int64(p.Number))
		w.Time("LastModified", p.Modified)
		w.ETag(p.ETag)
		w.Int("Size", p.Size)
		q.checksumElements(p.Checksums, 0, false)
		w.Close("Part")
	}
	w.Close("ListPartsResult")
	return q.ok(), nil
}

func (q *request) uploadChecksumElements(a *metapb.Attributes) {
	if alg := a.GetChecksumAlgorithm(); alg != metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		q.out.Raw("ChecksumAlgorithm", checksum.Name(alg))
		q.out.Raw("ChecksumType", uploadType(a))
	}
}

func listUploads(q *request) (*response, error) {
	l, err := q.listing("max-uploads")
	if err != nil {
		return nil, err
	}
	marker, _ := q.param("key-marker")
	idMarker, _ := q.param("upload-id-marker")
	if marker == "" {
		idMarker = "" // S3: ignored without a key marker
	}
	out, err := q.h.backend.ListUploads(q.r.Context(), q.acct, &objects.ListUploadsInput{
		Bucket: q.bucket, Prefix: l.prefix, Delimiter: l.delimiter, KeyMarker: marker, UploadIDMarker: idMarker, Max: l.max,
	})
	if err != nil {
		return nil, err
	}
	q.document("ListMultipartUploadsResult")
	w := &q.out
	w.URL = l.url
	w.Raw("Bucket", q.bucket)
	w.Name("KeyMarker", marker)
	w.Text("UploadIdMarker", idMarker)
	w.Name("NextKeyMarker", out.NextKey)
	w.Text("NextUploadIdMarker", out.NextUploadID)
	w.Name("Prefix", l.prefix)
	if l.delimiter != "" {
		w.Name("Delimiter", l.delimiter)
	}
	if l.url {
		w.Raw("EncodingType", "url")
	}
	w.Int("MaxUploads", int64(l.max))
	w.Bool("IsTruncated", out.Truncated && l.max > 0)
	for i := range out.Uploads {
		u := &out.Uploads[i]
		w.Open("Upload")
		w.Name("Key", string(u.Key))
		w.Text("UploadId", u.ID)
		q.owner("Initiator", u.Owner)
		q.owner("Owner", u.Owner)
		w.Raw("StorageClass", classOf(u.Attributes.GetStorageClass()))
		w.Time("Initiated", u.Initiated)
		q.uploadChecksumElements(u.Attributes)
		w.Close("Upload")
	}
	q.commonPrefixes(out.CommonPrefixes)
	w.Close("ListMultipartUploadsResult")
	return q.ok(), nil
}
