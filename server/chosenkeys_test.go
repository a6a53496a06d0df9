package server_test

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"

	"cairn/server/admin"
)

// Keys from another store work with every kind of signature and in the console, and cannot shadow other
// keys.
func TestChosenKeysWorkEverywhereAndShadowNoOthers(t *testing.T) {
	l := newLab(t)
	for i, key := range []string{"abc", "ABC", "ann@example.com", "a/b+c", "jörg", "ASIAPACIFIC"} {
		secret := "secret +/=" + key
		if _, err := admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: fmt.Sprint("user", i), Bucket: "team", Write: true, AccessKey: key, SecretKey: secret}); err != nil {
			t.Fatalf("cannot add a user with the key %q: %v", key, err)
		}
		for _, presigned := range []bool{false, true} {
			if status, text := l.request(key, secret, "PUT", "/team/k", presigned, nil); status != 200 {
				t.Errorf("%s, presigned %t: %s", key, presigned, text)
			}
		}
		signV2 := func(when string) string {
			mac := hmac.New(sha1.New, []byte(secret))
			fmt.Fprintf(mac, "GET\n\n\n%s\n/team/k", when)
			return base64.StdEncoding.EncodeToString(mac.Sum(nil))
		}
		date, expires := time.Now().UTC().Format(http.TimeFormat), fmt.Sprint(time.Now().Unix()+600)
		for path, header := range map[string]map[string]string{
			"/team/k": {"Date": date, "Authorization": "AWS " + key + ":" + signV2(date)},
			"/team/k?" + url.Values{"AWSAccessKeyId": {key}, "Expires": {expires}, "Signature": {signV2(expires)}}.Encode(): nil,
		} {
			if status, text := l.request("", "", "GET", path, false, header); status != 200 {
				t.Errorf("%s, version 2: %s", key, text)
			}
		}
		browser, _ := l.signIn(key, secret)
		if status, text := browser.do("GET", "/api/s3?bucket=team&key=k", "", ""); status != 200 {
			t.Errorf("%s, console: %s", key, text)
		}
	}
	l.iam("CreateUser", "UserName", "abc")
	l.iam("CreateLoginProfile", "UserName", "abc", "Password", "A password, not a key")
	l.signIn("abc", "A password, not a key")
	for _, taken := range []string{"ROOTKEY", "ANNKEY", "abc", ""} {
		if _, err := admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: "late", Bucket: "team", AccessKey: taken, SecretKey: "12345678"}); err == nil {
			t.Fatalf("%q was accepted", taken)
		}
		if _, err := admin.GetUser.Call(t.Context(), l.admin, "late"); err == nil {
			t.Fatalf("%q: the user remains without a key", taken)
		}
	}
}
