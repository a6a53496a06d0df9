package client

import (
	"crypto/md5"
	"encoding/base64"
	"net/http"
	"strings"
)

// addMD5 adds Content-MD5 to the headers of a request that may need it.
//
// S3 requires a checksum for settings, for DeleteObjects, and for each object and part in a bucket with object lock.
// Content-MD5 is the only one that all providers accept. A stream is never read twice for it.
func addMD5(header http.Header, r *Request) {
	sum := r.MD5
	if sum == nil && needsMD5(r) {
		computed := md5.Sum(r.Body)
		sum = computed[:]
	}
	if sum != nil {
		header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum))
	}
}

func needsMD5(r *Request) bool {
	putsObject := r.Key != "" && r.Header.Get("X-Amz-Copy-Source") == "" // even an empty one
	puts := r.Method == http.MethodPut && (len(r.Body) > 0 || putsObject)
	deletes := r.Method == http.MethodPost && strings.TrimSuffix(r.Query, "=") == "delete"
	return (puts || deletes) && r.Stream == nil && !hasChecksum(r.Header)
}

// hasChecksum reports whether the caller has chosen a checksum. Cloudflare R2 rejects a second one.
func hasChecksum(header http.Header) bool {
	for name := range header {
		if name == "Content-Md5" || strings.HasPrefix(name, "X-Amz-Checksum-") {
			return true
		}
	}
	return false
}
