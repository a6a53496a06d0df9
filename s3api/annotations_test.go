package s3api

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func TestObjectsHaveNoAnnotations(t *testing.T) {
	h := valuesHarness(t)
	list, err := h.client(h.srv).ListObjectAnnotations(t.Context(), &s3.ListObjectAnnotationsInput{Bucket: new("bucket"), Key: new("k")})
	if err != nil || len(list.Annotations) > 0 || aws.ToString(list.Key) != "k" || list.ObjectVersionId == nil {
		t.Errorf("got %+v, %v, want an empty list with the key and version", list, err)
	}
	const note = "/bucket/k?annotation&annotationName=n"
	h.want(h.do("GET", "/bucket/missing?annotation", nil), 404, "NoSuchKey")
	h.want(h.do("PUT", note, []byte("note")), 501, "NotImplemented")
	h.want(h.do("GET", note, nil), 404, "NoSuchAnnotation")
	h.want(h.do("DELETE", note, nil, "X-Amz-Object-If-Match", `"other"`), 412, "PreconditionFailed")
	h.want(h.do("DELETE", note, nil, "X-Amz-Object-If-Match", h.do("HEAD", "/bucket/k", nil).Header.Get("ETag")), 204, "")
	for directive, status := range map[string]int{"COPY": 200, "EXCLUDE": 200, "REPLACE": 400} {
		h.want(h.do("PUT", "/bucket/"+directive, nil, "X-Amz-Copy-Source", "bucket/k", "X-Amz-Object-Annotation-Directive", directive), status, "")
		if a := h.do("GET", "/bucket/"+directive, nil); (a.body == "0123456789") != (status == 200) {
			t.Errorf("%s: got %q, want the source's content exactly if the copy succeeds", directive, a.body)
		}
	}
}
