package s3api

import (
	"slices"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
)

// No object has annotations, because PutObjectAnnotation is rejected. So the other operations have true responses.

// annotationsMax is S3's limit for a page of annotations.
const annotationsMax = 1000

// annotatedObject returns the version whose annotations the request concerns.
func (q *request) annotatedObject() (*objects.Object, error) {
	version, err := q.version()
	if err != nil {
		return nil, err
	}
	o, err := q.h.backend.HeadObject(q.r.Context(), q.acct, &objects.GetInput{Bucket: q.bucket, Key: q.key, VersionID: version})
	if err == nil && o.VersionID != "" {
		q.set("x-amz-object-version-id", o.VersionID)
	}
	return o, err
}

func listObjectAnnotations(q *request) (*response, error) {
	limit, err := q.limit("max-annotation-results", annotationsMax, annotationsMax)
	if err != nil {
		return nil, err
	}
	if _, err := q.annotatedObject(); err != nil {
		return nil, err
	}
	q.document("ListObjectAnnotationsOutput")
	w := &q.out
	w.Raw("Annotations", "")
	w.Raw("Bucket", q.bucket)
	w.Text("Key", string(q.key))
	if prefix, ok := q.param("annotation-prefix"); ok {
		w.Text("AnnotationPrefix", prefix)
	}
	w.Int("MaxAnnotationResults", int64(limit))
	w.Int("AnnotationCount", 0)
	w.Close("ListObjectAnnotationsOutput")
	return q.ok(), nil
}

func getObjectAnnotation(q *request) (*response, error) {
	if _, err := q.annotatedObject(); err != nil {
		return nil, err
	}
	return nil, s3err.New(s3err.NoSuchAnnotation, "")
}

func deleteObjectAnnotation(q *request) (*response, error) {
	if name, _ := q.param("annotationName"); name == "" {
		return nil, badValue("annotationName", "", "Specify the annotation to delete in the parameter annotationName.")
	}
	o, err := q.annotatedObject()
	if err != nil {
		return nil, err
	}
	if etags := etagList(q.r.Header["X-Amz-Object-If-Match"]); len(etags) > 0 && !slices.Contains(etags, o.ETag) && !slices.Contains(etags, "*") {
		return nil, s3err.New(s3err.PreconditionFailed, "", s3err.Field{Name: "Condition", Value: "x-amz-object-if-match"})
	}
	return q.noContent(nil)
}
