package s3dest

import (
	"regexp"
	"slices"
	"strings"
)

// Versioning is another store's response to GetBucketVersioning.
type Versioning struct {
	Status   string
	Excluded []string `xml:"ExcludedPrefixes>Prefix"` // an extension of MinIO, with wildcards
}

// Covers reports whether versioning is enabled for a key.
func (v Versioning) Covers(key string) bool {
	wildcards := strings.NewReplacer(`\*`, ".*", `\?`, ".?")
	return v.Status == "Enabled" && !slices.ContainsFunc(v.Excluded, func(prefix string) bool {
		matches, err := regexp.MatchString("(?s)^"+wildcards.Replace(regexp.QuoteMeta(prefix)), key)
		return matches || err != nil
	})
}
