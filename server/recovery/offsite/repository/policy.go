package repository

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"net/http"

	"cairn/s3api/client"
	"cairn/server/status"
)

// noticeDaysMin is how long old versions must stay, so that an operator can notice an attack in time.
const noticeDaysMin = 7

// Policy is what the settings at the provider mean for a repository.
type Policy struct {
	// Expiry is the provider's announcement that one of its rules will delete current files, or "".
	Expiry string `json:"expiry,omitempty"`
	// Hoards means that deletes only hide files, and that the bucket has no rule that frees them. It is false if the key
	// may not read the rules.
	Hoards bool `json:"hoards,omitempty"`
	// Exposure is empty only if the provider has shown that the store's key cannot destroy the files. Otherwise, it is a
	// clause to follow "because", in which "it" is that key.
	Exposure string `json:"exposure,omitempty"`
}

// Policy asks the provider, with up to 13 requests that change nothing. round is a manifest that was just written, and
// files is a listing, or its sample. It fails only if the provider is unavailable.
func (r *Repository) Policy(ctx context.Context, round RoundName, files Files) (Policy, error) {
	rules, err := r.rules(ctx)
	if err != nil {
		return Policy{}, err
	}
	manifest, err := r.head(ctx, roundsFolder+round.String())
	if err != nil {
		return Policy{}, err
	}
	versioning, err := r.versioning(ctx, manifest)
	if err != nil {
		return Policy{}, err
	}
	hides := versioning == versioningEnabled || versioning == versioningSuspended
	p := Policy{Hoards: hides && rules.known && !rules.freeOldVersions()}
	if p.Expiry = cmp.Or(rules.confirm(announcedExpiry(manifest)), rules.expiry()); p.Expiry == "" {
		if p.Expiry, err = r.sampleExpiry(ctx, rules, files); err != nil {
			return Policy{}, err
		}
	}
	if p.Exposure, err = r.exposure(ctx, versioning, rules); err != nil { // which must not hide an expiry
		p.Exposure = "cairn could not check its permissions"
	}
	return p, nil
}

// sampleExpiry asks for a key file, and for Files.Sample.
func (b *Bucket) sampleExpiry(ctx context.Context, rules rules, files Files) (string, error) {
	var names []string
	sample := files.Sample()
	for id := range sample.Packs.All() {
		names = append(names, packName(id))
	}
	for id := range sample.Pieces.All() {
		names = append(names, piecesFolder+id.String())
	}
	for entry, err := range b.list(ctx, keysFolder) {
		if err == nil {
			names = append(names, keysFolder+entry.Key)
		} else if !isRefusal(err) {
			return "", err
		}
		break
	}
	for _, name := range names {
		header, err := b.head(ctx, name)
		if expiry := rules.confirm(announcedExpiry(header)); expiry != "" || err != nil {
			return expiry, err
		}
	}
	return "", nil
}

// The states of a bucket's versioning.
const versioningEnabled, versioningSuspended = "Enabled", "Suspended"

// versioning returns the state of the bucket, or "". A new file with a version shows it without a further permission.
func (b *Bucket) versioning(ctx context.Context, newFile http.Header) (string, error) {
	if id := newFile.Get("X-Amz-Version-Id"); id != "" && id != "null" {
		return versioningEnabled, nil
	}
	var setting struct{ Status string }
	_, body, err := b.do(ctx, b.settingRequest(http.MethodGet, "versioning", ""))
	if err == nil && xml.Unmarshal(body, &setting) == nil {
		return setting.Status, nil
	}
	return "", b.outage(ctx, err)
}

// exposure returns Policy.Exposure.
//
// It deletes a version of a file that does not exist. A real file would prove less: an object lock refuses like a missing
// permission, but protects only young files. The settings that it sends are cut off, so that no provider can apply them.
func (b *Bucket) exposure(ctx context.Context, versioning string, rules rules) (string, error) {
	if versioning != versioningEnabled {
		return "the bucket has no versioning", nil
	}
	deleteVersion := b.request(http.MethodDelete, packsFolder+"probe")
	deleteVersion.Query = "versionId=null"
	for _, attack := range []struct {
		action  string
		request *client.Request
	}{
		{"delete old versions", deleteVersion},
		{"change the bucket's lifecycle rules", b.settingRequest(http.MethodPut, "lifecycle", "<LifecycleConfiguration><Rule")},
		{"suspend the bucket's versioning", b.settingRequest(http.MethodPut, "versioning", "<VersioningConfiguration><Status")},
		{"change the bucket's policy", b.settingRequest(http.MethodPut, "policy", `{"Statement":[{`)},
	} {
		_, _, err := b.do(ctx, attack.request)
		lacksPolicies := attack.request.Query == "policy=" && client.HasStatus(err, http.StatusNotImplemented)
		if !client.HasCode(err, "AccessDenied") && !lacksPolicies {
			return "it may " + attack.action, b.outage(ctx, err)
		}
	}
	if !rules.known {
		return "cairn cannot read how long the bucket keeps old versions (s3:GetLifecycleConfiguration)", nil
	}
	if days := rules.oldVersionDays(); days > 0 && days < noticeDaysMin {
		return fmt.Sprintf("a lifecycle rule frees old versions after only %s", status.Plural(days, "day")), nil
	}
	return "", nil
}
