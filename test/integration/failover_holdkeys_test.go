//go:build integration

package integration

import (
	"encoding/xml"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/proto/sitepb"
	"cairn/server/admin"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

func TestRestoredStoreHoldsStoredKeysInEveryAPI(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "secret")
		ann := w.west.addAdministrator("ann")
		callers := []siteClient{w.west.addRootKey(), w.west.as(ann.AccessKey, ann.SecretKey)}
		w.west.drain()
		w.cut()
		w.west.restore(w.west.backUp())
		const advice = "cairn confirm"
		for _, c := range callers {
			c.rejects("GET docs/k", "", advice)
			testkit.Must(w.T, says(w.west.callIAM(c, "ListUsers"), advice))
			testkit.Must(w.T, says(w.west.listKMSKeys(c), advice))
			api := &admin.Client{Base: "http://" + w.west.node + ":9001", AccessKey: c.link.Site.AccessKey, SecretKey: c.link.Site.SecretKey, HTTP: w.west.httpClient()}
			testkit.Must(w.T, says(admin.ConfirmReplicationHold.Call(w.Context(), api, "token"), advice))
		}
		for _, call := range []site.Call{
			{Name: sitepb.CallHomes}, {Name: sitepb.CallRole}, {Name: sitepb.CallKeys}, {Name: sitepb.CallJoin}, {Name: sitepb.CallItems},
			{Name: sitepb.CallApply}, {Name: sitepb.CallUsage}, {Name: sitepb.CallVersions}, {Name: sitepb.CallCompare, Bucket: "docs"},
		} {
			call.In, call.Out = &sitepb.CompareRequest{}, &sitepb.CompareResponse{} // an empty message suits every call
			if err := says(callers[0].link.Call(w.Context(), &call), advice); err != nil {
				w.Errorf("the call %s is not held: %v", call.Name, err)
			}
		}
		wantsAccess := func(c siteClient) {
			c.gets("GET docs/k", "secret")
			testkit.Must(w.T, says(w.west.callIAM(c, "ListUsers"), ">ann<"))
			testkit.Must(w.T, says(w.west.listKMSKeys(c), `"Keys"`))
		}
		wantsAccess(w.west.root)
		w.west.do("replication failover --force --plan", "revoked since")
		w.west.do("confirm --yes", "works again")
		for _, c := range callers {
			wantsAccess(c)
		}
	})
}

func TestPrimaryWithAStoredRootKeyWaitsForItsRestoredSecondary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		key := w.west.addRootKey().link.Site
		w.west.drain()
		stored := w.east.as(key.AccessKey, key.SecretKey)
		w.west.register(w.east, stored)
		w.cut()
		w.east.restore(w.east.backUp())
		w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "later")
		w.heal()
		w.east.confirmsPeer(stored)
		stored.gets("GET docs/k", "later")
	})
}

func TestSecondaryWithAStoredRootKeyWaitsForItsRestoredPrimary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		stored := w.west.addRootKey()
		w.east.register(w.west, stored)
		saved := w.west.backUp()
		w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "later")
		w.west.drain()
		w.west.restore(saved)
		w.west.confirmsPeer(stored)
		stored.gets("GET docs/k", "later")
	})
}

// confirmsPeer checks that the other store cannot end the hold with a stored key, and then confirms it.
func (s *failoverSite) confirmsPeer(stored siteClient) {
	time.Sleep(time.Minute)
	stored.rejects("GET docs/k", "", "cairn confirm")
	s.do("confirm --yes", "it waits too")
	time.Sleep(time.Minute)
}

func TestTurningDeletesOnRestartsNoRuleOfALostAuthor(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		for _, name := range []string{"active", "revoked", "disabled"} { // of a user and its bucket
			w.west.root.makeBucket(name)
			w.east.root.makeBucket(name)
			key := w.west.addAdministrator(name)
			w.west.as(key.AccessKey, key.SecretKey).do("PUT "+name+"?replication", "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><Prefix></Prefix>"+
				"<Status>Enabled</Status><Destination><Bucket>arn:aws:s3:east::"+name+"</Bucket></Destination></Rule></ReplicationConfiguration>")
			if name == "revoked" {
				w.west.do("user revoke --yes " + key.AccessKey)
			}
		}
		w.west.do("user disable disabled")
		w.west.do("replication deletes active on")
		for _, bucket := range []string{"revoked", "disabled"} {
			w.west.fails("replication deletes "+bucket+" on", "would restart the rule")
			w.west.root.do("PUT "+bucket+"/k", "secret")
			time.Sleep(20 * time.Second)
			w.east.root.rejects("GET "+bucket+"/k", "", "NoSuchKey")
		}
	})
}

// addRootKey creates a further key of the root account, which is stored in the metadata.
func (s *failoverSite) addRootKey() siteClient {
	var key struct {
		ID     string `xml:"CreateAccessKeyResult>AccessKey>AccessKeyId"`
		Secret string `xml:"CreateAccessKeyResult>AccessKey>SecretAccessKey"`
	}
	testkit.Must(s.T, xml.Unmarshal([]byte(s.callIAM(s.root, "CreateAccessKey")), &key))
	return s.as(key.ID, key.Secret)
}

func (c siteClient) signerFor(service string) sdktest.Signer {
	return sdktest.Signer{Key: c.link.Site.AccessKey, Secret: c.link.Site.SecretKey, Service: service}
}

func (s *failoverSite) callIAM(c siteClient, action string) string {
	_, body := c.signerFor("iam").PostForm(s.T, s.httpClient(), c.link.Site.Endpoint+"/", "Version", "2010-05-08", "Action", action)
	return body
}

func (s *failoverSite) listKMSKeys(c siteClient) string {
	r, err := http.NewRequestWithContext(s.Context(), http.MethodPost, c.link.Site.Endpoint+"/", strings.NewReader("{}"))
	testkit.Must(s.T, err)
	r.Header.Set("X-Amz-Target", "TrentService.ListKeys")
	c.signerFor("kms").Sign(s.T, r, sdktest.Hash("{}"))
	res, err := s.httpClient().Do(r)
	testkit.Must(s.T, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	testkit.Must(s.T, err)
	return string(body)
}
