package store

import (
	"net/http/httptest"
	"testing"
)

// wantElements checks elements of a response, as pairs of name and text.
func (c client) wantElements(w *httptest.ResponseRecorder, pairs ...string) {
	c.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := inside(w, pairs[i]); got != pairs[i+1] {
			c.t.Errorf("%s is %q, want %q: %s", pairs[i], got, pairs[i+1], w.Body)
		}
	}
}

// wrapXML returns an XML element with this content.
func wrapXML(name, content string) string { return "<" + name + ">" + content + "</" + name + ">" }

func TestVariantsOfSDKsAreAccepted(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared?default-storage-class", wrapXML("DefaultStorageClassConfiguration", wrapXML("DefaultStorageClass", "INTELLIGENT_TIERING")))
	c.want("200", "PUT /shared/o", "x", "X-Amz-Storage-Class:", "X-Amz-Acl:", "X-Amz-Tagging:", "X-Amz-User-Agent:", "X-Amz-Meta-Empty:")
	c.wantElements(c.want("200", "GET /shared", ""), "StorageClass", "INTELLIGENT_TIERING")

	c.want("200", "PUT /shared/o", "x", "X-Amz-Tagging:a=b")
	c.want("200", "PUT /shared/o?tagging", "<Tagging/>")
	c.wantElements(c.want("200", "GET /shared/o?tagging", ""), "Key", "")

	c.want("200", "PUT /shared?lifecycle", wrapXML("BucketLifecycleConfiguration", "<Rule><Filter/><Status>Enabled</Status><Expiration><Date>2090-01-01T00:00:00</Date></Expiration></Rule>"))
	c.want("200", "PUT /shared?versioning", wrapXML("VersioningConfiguration", "<Status>Enabled</Status><MFADelete>Disabled</MFADelete>"))
	c.want("501 NotImplemented", "PUT /shared?versioning", wrapXML("VersioningConfiguration", "<Status>Enabled</Status><MFADelete>Enabled</MFADelete>"))
	c.want("200", "PUT /shared?cors", wrapXML("CORSConfiguration", "<CORSRule><AllowedOrigin/><AllowedMethod>GET</AllowedMethod><MaxAgeSeconds>-1</MaxAgeSeconds></CORSRule>"))
	c.want("403 AccessForbidden", "OPTIONS /shared/o as nobody", "", "Origin:null", "Access-Control-Request-Method:GET")

	upload := "/shared/m?uploadId=" + inside(c.want("200", "POST /shared/m?uploads", ""), "UploadId")
	etag := c.want("200", "PUT "+upload+"&partNumber=1", "x").Header().Get("ETag")
	c.want("200", "POST "+upload, wrapXML("CompletedMultipartUpload",
		wrapXML("Part", wrapXML("ETag", etag)+"<PartNumber>1</PartNumber><ChecksumCRC32/><LastModified>2020-01-01T00:00:00Z</LastModified>")))
}

func TestRetentionDatesWithoutZoneAreUTC(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled:true")
	for _, date := range []string{"2090-01-02T03:04:05", "2090-01-02T03:04:05.000000", "2090-01-02T00:04:05-0300", "2090-01-02T00:04:05-03:00"} {
		c.want("200", "PUT /locked/header", "x", "X-Amz-Object-Lock-Mode:GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date:"+date)
		c.want("200", "PUT /locked/document", "x")
		c.want("200", "PUT /locked/document?retention", wrapXML("ObjectLockRetention", "<Mode>GOVERNANCE</Mode>"+wrapXML("RetainUntilDate", date)))
		for _, key := range []string{"header", "document"} {
			const want = "2090-01-02T03:04:05.000Z"
			if got := c.want("200", "HEAD /locked/"+key, "").Header().Get("X-Amz-Object-Lock-Retain-Until-Date"); got != want {
				t.Errorf("%s in a %s: retained until %s, want %s", date, key, got, want)
			}
		}
	}
}

func TestHeadReportsRemovedLegalHold(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled:true")
	c.want("200", "PUT /locked/o", "x")
	for _, want := range []string{"", "ON", "OFF"} {
		if want != "" {
			c.want("200", "PUT /locked/o?legal-hold", wrapXML("ObjectLockLegalHold", wrapXML("Status", want)))
		}
		if got := c.want("200", "HEAD /locked/o", "").Header().Get("X-Amz-Object-Lock-Legal-Hold"); got != want {
			t.Errorf("the legal hold is %q, want %q", got, want)
		}
	}
}

func TestRejectedCompletionNamesItsCause(t *testing.T) {
	c := newClient(t)
	id := inside(c.want("200", "POST /shared/m?uploads", ""), "UploadId")
	upload := "/shared/m?uploadId=" + id
	complete := func(want, parts string) *httptest.ResponseRecorder {
		return c.want(want, "POST "+upload, wrapXML("CompleteMultipartUpload", parts))
	}
	part := func(number, etag string) string {
		return wrapXML("Part", wrapXML("PartNumber", number)+wrapXML("ETag", etag))
	}
	first := c.want("200", "PUT "+upload+"&partNumber=1", "abc").Header().Get("ETag")
	second := c.want("200", "PUT "+upload+"&partNumber=2", "d").Header().Get("ETag")
	c.wantElements(complete("400 InvalidRequest", ""), "Message", "You must specify at least one part")
	c.wantElements(complete("400 InvalidPart", part("2", "wrong")), "UploadId", id, "PartNumber", "2", "ETag", "wrong")
	c.wantElements(complete("400 EntityTooSmall", part("1", first)+part("2", second)), "PartNumber", "1", "ETag", first[1:len(first)-1], "ProposedSize", "3", "MinSizeAllowed", "5242880")
	c.want("204", "DELETE "+upload, "")
	complete("404 NoSuchUpload", "")
}

func TestSuspendedVersionsBehaveLikeS3(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared?versioning", wrapXML("VersioningConfiguration", wrapXML("Status", "Suspended")))
	c.want("200", "PUT /shared/o", "x")
	if got := c.want("200", "PUT /shared/copy", "", "X-Amz-Copy-Source:shared/o").Header().Get("X-Amz-Version-Id"); got != "null" {
		t.Errorf("the copy has the version %q, want null", got)
	}
	c.want("204", "DELETE /shared/o", "")
	c.want("405 MethodNotAllowed", "GET /shared/o?tagging", "")
	c.want("405 MethodNotAllowed", "PUT /shared/o?tagging", "<Tagging/>")
	c.want("405 MethodNotAllowed", "DELETE /shared/o?tagging", "")
}

func TestListBucketsRejectsInvalidRegions(t *testing.T) {
	c := newClient(t)
	c.want("400 InvalidArgument", "GET /?bucket-region=nowhere", "")
	c.wantElements(c.want("200", "GET /?bucket-region=eu-west-1", ""), "Name", "")
}
