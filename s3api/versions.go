package s3api

import (
	"errors"
	"net/http"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// checkVersion rejects a value that was never the ID of a version in a bucket. It accepts only the spelling that cairn
// returns.
func (q *request) checkVersion(bucket, name, v string) error {
	if id, err := storage.ParseVersionID(v); err == nil && id.String() == v {
		return nil
	}
	if storage.ValidForeignID(v) && q.h.backend.HasForeignIDs(q.r.Context(), bucket) {
		return nil
	}
	return badVersion(name, v)
}

func badVersion(name, v string) error {
	return because(errs.BadVersionID, badValue(name, v, "Invalid version id specified"))
}

// noVersion rejects versionId where it has no meaning.
func (q *request) noVersion() error {
	v, ok := q.param("versionId")
	if !ok {
		return nil
	}
	return badValue("versionId", v, "This operation does not accept a version-id.")
}

// version returns the requested versionId; "" is the current version.
func (q *request) version() (string, error) {
	v, ok := q.param("versionId")
	if !ok {
		return "", nil
	}
	if v == "" {
		return "", badValue("versionId", "", "Version id cannot be the empty string")
	}
	return v, q.checkVersion(q.bucket, "versionId", v)
}

// versionRef returns the version that the request names.
func (q *request) versionRef() (objects.VersionRef, error) {
	v, err := q.version()
	return objects.VersionRef{Bucket: q.bucket, Key: q.key, VersionID: v}, err
}

// target returns the version that the request names, for operations on its metadata.
func (q *request) target() (*objects.Object, error) {
	v, err := q.version()
	if err != nil {
		return nil, err
	}
	o, err := q.h.backend.HeadObject(q.r.Context(), q.acct, &objects.GetInput{Bucket: q.bucket, Key: q.key, VersionID: v})
	if err != nil {
		return nil, err
	}
	q.setVersion(o.VersionID)
	return o, nil
}

// setVersion sets the header with the version that was read or changed, if the bucket has versions.
func (q *request) setVersion(id string) {
	if id != "" {
		q.set("x-amz-version-id", id)
	}
}

// setWritten sets the header with the version that a write created. With suspended versioning, this is the null
// version, which S3 omits here.
func (q *request) setWritten(id string) {
	if id != (storage.VersionID{}).String() {
		q.setVersion(id)
	}
}

// noContent returns the response of an operation without a result.
func (q *request) noContent(err error) (*response, error) {
	if err != nil {
		return nil, err
	}
	return q.withStatus(http.StatusNoContent), nil
}

// describeMarker completes the error for a request for an object that found a delete marker. err is the cause.
func (q *request) describeMarker(e *s3err.Error, err error) {
	e.Header = append(e.Header, s3err.Field{Name: "x-amz-delete-marker", Value: "true"})
	var m *objects.DeleteMarkerError
	if errors.As(err, &m) {
		e.Header = append(e.Header, s3err.Field{Name: "x-amz-version-id", Value: m.VersionID})
	}
	if v, _ := q.param("versionId"); v == "" && q.op.sub != "tagging" { // the object counts as deleted, but not for S3's tags
		e.Code = s3err.NoSuchKey
		return
	}
	e.Header = append(e.Header, s3err.Field{Name: "Allow", Value: http.MethodDelete})
	if m != nil {
		e.Header = append(e.Header, s3err.Field{Name: "Last-Modified", Value: httpTime(m.Modified)})
	}
	e.Fields = []s3err.Field{{Name: "Method", Value: q.r.Method}, {Name: "ResourceType", Value: "DeleteMarker"}}
}

func getBucketVersioning(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	q.document("VersioningConfiguration")
	switch b.Versioning {
	case metapb.Versioning_VERSIONING_ENABLED:
		q.out.Raw("Status", "Enabled")
	case metapb.Versioning_VERSIONING_SUSPENDED:
		q.out.Raw("Status", "Suspended")
	}
	q.out.Close("VersioningConfiguration")
	return q.ok(), nil
}

func putBucketVersioning(q *request) (*response, error) {
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	v, err := s3xml.ParseVersioning(doc)
	if _, ok := errors.AsType[*s3xml.StatusError](err); ok {
		return nil, because(errs.BadVersioningStatus, xmlError(err))
	}
	if err != nil {
		return nil, xmlError(err)
	}
	if v.Status == "" {
		return nil, s3err.New(s3err.IllegalVersioningConfigurationException, "")
	}
	if err := q.h.backend.PutBucketVersioning(q.r.Context(), q.acct, q.bucket, v.Status == "Enabled"); err != nil {
		return nil, err
	}
	return q.ok(), nil
}

func listVersions(q *request) (*response, error) {
	l, err := q.listing("max-keys")
	if err != nil {
		return nil, err
	}
	marker, _ := q.param("key-marker")
	versionMarker, _ := q.param("version-id-marker")
	if versionMarker != "" {
		if marker == "" {
			return nil, badValue("version-id-marker", versionMarker, "A version-id marker cannot be specified without a key marker.")
		}
		if err := q.checkVersion(q.bucket, "version-id-marker", versionMarker); err != nil {
			return nil, err
		}
	}
	out, err := q.h.backend.ListVersions(q.r.Context(), q.acct, &objects.ListVersionsInput{
		Bucket: q.bucket, Prefix: l.prefix, Delimiter: l.delimiter, KeyMarker: marker, VersionMarker: versionMarker, Max: l.max,
	})
	if err != nil {
		return nil, err
	}
	var metadata []entryDetails
	if q.listsMetadata() {
		if metadata, err = q.describeAll(len(out.Versions), func(i int) *objects.Object { return &out.Versions[i].Object }); err != nil {
			return nil, err
		}
	}
	truncated := out.Truncated && l.max > 0 // an empty page is complete
	q.listHead("ListVersionsResult", l)
	w := &q.out
	w.Name("KeyMarker", marker)
	w.Text("VersionIdMarker", versionMarker)
	w.Int("MaxKeys", int64(l.max))
	w.Bool("IsTruncated", truncated)
	if truncated {
		w.Name("NextKeyMarker", out.NextKey)
		if out.NextVersion != "" {
			w.Raw("NextVersionIdMarker", out.NextVersion)
		}
	}
	for i := range out.Versions {
		q.versionEntry(&out.Versions[i], l.restores, metadata, i)
	}
	q.commonPrefixes(out.CommonPrefixes)
	w.Close("ListVersionsResult")
	return q.ok(), nil
}

// versionEntry writes one version or delete marker, which is entry i of a listing.
func (q *request) versionEntry(v *objects.Version, restore bool, metadata []entryDetails, i int) {
	tag := "Version"
	if v.DeleteMarker {
		tag = "DeleteMarker"
	}
	w := &q.out
	w.Open(tag)
	w.Name("Key", string(v.Key))
	w.Raw("VersionId", v.VersionID)
	w.Bool("IsLatest", v.Latest)
	if v.DeleteMarker {
		w.Time("LastModified", v.Modified)
		q.owner("Owner", v.Owner)
	} else {
		q.entryFields(&v.Object, true, restore)
		q.entryMetadata(metadata, i)
	}
	w.Close(tag)
}
