package s3dest

import (
	"net/http"
	"strings"

	"cairn/storage"
)

// AssumedRejects returns site.Site.Rejects for a store that must not get the objects of Probe. It leaves the features
// that all stores have, or that only a version which needs them uses.
func AssumedRejects(encrypts, conditions bool) []string {
	rejects := []string{featureRedirects, featureChecksums, featureETags, featurePathKeys, featureIfDelete, featureUnlisted}
	if !conditions {
		rejects = append(rejects, featureIfPut, featureIfComplete)
	}
	for _, class := range append(storage.MinimumClasses(), storage.IntelligentTiering, storage.ReducedRedundancy) {
		rejects = append(rejects, featureClass+string(class))
	}
	if !encrypts {
		rejects = append(rejects, featureEncryption)
	}
	return rejects
}

// MarkedVersion returns the version of which an object of an S3 store, with these headers, is marked as a copy, or
// zero. If sure is false, its metadata leaves no room for the mark.
func MarkedVersion(key string, header http.Header) (of storage.VersionID, certain bool) {
	if of = parseMark(key, header.Get(markHeader)); !of.IsNull() {
		return of, true
	}
	size := len(markHeader) + len(markOf(key, storage.VersionID{Seq: 1}))
	for name, values := range header {
		if strings.HasPrefix(name, metaPrefix) {
			size += len(name) + len(values[0])
		}
	}
	return of, size <= metaBytesMax
}
