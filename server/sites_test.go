package server_test

import (
	"encoding/pem"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"cairn/server/admin"
)

func TestNewKeysOfASiteKeepItsAuthority(t *testing.T) {
	west, east := newLab(t), newLab(t)
	target, err := url.Parse(east.s3)
	east.must(nil, err)
	endpoint, other := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(target)), httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(target))
	defer endpoint.Close()
	defer other.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: endpoint.Certificate().Raw})
	west.must(admin.PutSite.Call(t.Context(), west.admin, admin.PutSiteRequest{Name: "east", Spec: &admin.SiteSpec{Endpoint: endpoint.URL, CA: string(ca), AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}}))
	east.user("zoe", allOwn)
	rotated := &admin.SiteSpec{Endpoint: endpoint.URL, Replace: true, AccessKey: east.keys["zoe"][0], SecretKey: east.keys["zoe"][1]}
	for range 2 { // the second time shows that the first has stored the authority
		west.must(admin.PutSite.Call(t.Context(), west.admin, admin.PutSiteRequest{Name: "east", Spec: rotated}))
	}
	rotated.Endpoint = other.URL
	if _, err := admin.PutSite.Call(t.Context(), west.admin, admin.PutSiteRequest{Name: "east", Spec: rotated}); err == nil {
		t.Error("another endpoint inherited the authority, want an error")
	}
}
