package repository

import (
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/client"
	"cairn/storage/base/errs"
)

// rules are the lifecycle rules of a bucket that can apply to the files of a repository.
type rules struct {
	known  bool   // the key may read them, and they have S3's format
	prefix string // of the repository
	list   []rule
}

type rule struct {
	ID, Status, Prefix string
	Filter             struct {
		ruleFilter
		And ruleFilter
	}
	Expiration struct {
		Days int
		Date string
	}
	Noncurrent struct {
		Days int `xml:"NoncurrentDays"`
		Kept int `xml:"NewerNoncurrentVersions"`
	} `xml:"NoncurrentVersionExpiration"`
}

type ruleFilter struct {
	Prefix   string
	Tags     []string `xml:"Tag>Key"`
	BytesMax int64    `xml:"ObjectSizeLessThan"`
}

// prefix returns the one of its three places that is set.
func (r rule) prefix() string { return max(r.Prefix, r.Filter.Prefix, r.Filter.And.Prefix) }

func (r rule) expires() bool { return r.Expiration.Days > 0 || r.Expiration.Date != "" }

// canApply reports whether the rule can select a file of a repository. These have no tags.
func (r rule) canApply(prefix string) bool {
	overlaps := func(folder string) bool {
		return strings.HasPrefix(prefix+folder, r.prefix()) || strings.HasPrefix(r.prefix(), prefix+folder)
	}
	tagged := slices.ContainsFunc(slices.Concat(r.Filter.Tags, r.Filter.And.Tags), func(key string) bool { return key != "" })
	return r.Status == "Enabled" && !tagged && slices.ContainsFunc([]string{keysFolder, packsFolder, piecesFolder, roundsFolder}, overlaps)
}

// rules reads the lifecycle rules. It fails only if the provider is unavailable.
func (b *Bucket) rules(ctx context.Context) (rules, error) {
	_, body, err := b.do(ctx, b.settingRequest(http.MethodGet, "lifecycle", ""))
	if err != nil {
		return rules{known: client.HasCode(err, "NoSuchLifecycleConfiguration")}, b.outage(ctx, err)
	}
	var setting struct {
		XMLName xml.Name
		Rules   []rule `xml:"Rule"`
	}
	known := xml.Unmarshal(body, &setting) == nil && strings.HasSuffix(setting.XMLName.Local, "LifecycleConfiguration")
	if !known || slices.ContainsFunc(setting.Rules, func(r rule) bool { return r.Status == "" }) { // Google has its own format
		return rules{}, nil
	}
	list := slices.DeleteFunc(setting.Rules, func(r rule) bool { return !r.canApply(b.Location.Prefix) })
	return rules{known: true, prefix: b.Location.Prefix, list: list}, nil
}

// expiry describes a rule that deletes current files, or returns "". Not every provider announces one.
func (all rules) expiry() string {
	for _, r := range all.list {
		if r.Expiration.Days > 0 {
			return errs.Clip(fmt.Sprintf("expiry-days=%d, rule-id=%q", r.Expiration.Days, r.ID))
		} else if r.expires() {
			return errs.Clip(fmt.Sprintf("expiry-date=%q, rule-id=%q", r.Expiration.Date, r.ID))
		}
	}
	return ""
}

// confirm returns an announced expiry, unless it names a rule that deletes only old versions. Ceph announces that one instead
// of any other (github.com/ceph/ceph/pull/69642).
func (all rules) confirm(announced string) string {
	if slices.ContainsFunc(all.list, func(r rule) bool {
		return !r.expires() && r.Noncurrent.Days > 0 && strings.Contains(announced, `rule-id="`+r.ID+`"`)
	}) {
		return all.expiry()
	}
	return errs.Clip(announced)
}

// freeOldVersions reports whether a rule frees all deleted packs. Each has only one old version.
func (all rules) freeOldVersions() bool {
	return slices.ContainsFunc(all.list, func(r rule) bool {
		spares := r.Noncurrent.Kept > 0 || r.Filter.BytesMax > 0 || r.Filter.And.BytesMax > 0
		return r.Noncurrent.Days > 0 && !spares && strings.HasPrefix(all.prefix+packsFolder, r.prefix())
	})
}

// oldVersionDays returns the shortest time after which a rule frees an old version, or 0.
func (all rules) oldVersionDays() (days int) {
	for _, r := range all.list {
		if d := r.Noncurrent.Days; d > 0 && (days == 0 || d < days) {
			days = d
		}
	}
	return days
}

// announcedExpiry returns what a response says about the deletion of its file, or "".
func announcedExpiry(header http.Header) string {
	if announced := header.Get("X-Amz-Expiration"); strings.Contains(announced, "expiry-date=") { // some providers send "NotImplemented"
		return announced
	}
	return ""
}

// keepOldVersions gives a new bucket versioning, with a rule that frees old versions after 30 days. If the provider refuses
// the rule, the bucket gets no versioning either, because it would never shrink. Policy reports what it lacks.
func (b *Bucket) keepOldVersions(ctx context.Context) error {
	const (
		namespace  = ` xmlns="http://s3.amazonaws.com/doc/2006-03-01/"`
		versioning = `<VersioningConfiguration` + namespace + `><Status>Enabled</Status></VersioningConfiguration>`
		markers    = `<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>`
		lifecycle  = `<LifecycleConfiguration` + namespace + `><Rule><ID>cairn</ID><Filter><Prefix></Prefix></Filter><Status>Enabled</Status>%s` +
			`<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`
	)
	_, _, err := b.do(ctx, b.settingRequest(http.MethodPut, "lifecycle", fmt.Sprintf(lifecycle, markers)))
	if isRejected(err) { // Backblaze B2 pairs that action with an expiry, and removes such markers anyway
		_, _, err = b.do(ctx, b.settingRequest(http.MethodPut, "lifecycle", fmt.Sprintf(lifecycle, "")))
	}
	if err == nil {
		_, _, err = b.do(ctx, b.settingRequest(http.MethodPut, "versioning", versioning))
	}
	return b.outage(ctx, err)
}
