package server_test

import (
	"encoding/base64"
	"net/url"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/codec/checksum"
)

func TestPresignedChecksumIsVerifiedUnlessItIsThatOfAnEmptyBody(t *testing.T) {
	l := newLab(t)
	part := "partNumber=1&uploadId=" + element(t, l.wants(200, "root", "POST", "/team/a?uploads=", nil), "UploadId") + "&"
	for number := range metapb.ChecksumAlgorithm_name {
		algorithm := metapb.ChecksumAlgorithm(number)
		if algorithm == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
			continue
		}
		for approved, want := range map[string]int{"text": 200, "": 200, "other": 400} { // the body is "text"
			h := checksum.New(algorithm)
			h.Write([]byte(approved))
			query := "x-amz-checksum-" + strings.ToLower(checksum.Name(algorithm)) + "=" +
				url.QueryEscape(base64.StdEncoding.EncodeToString(h.Sum(nil)))
			l.wants(want, "url root", "PUT", "/team/a?"+query, nil)
			l.wants(want, "url root", "PUT", "/team/a?"+part+query, nil)
		}
	}
}
