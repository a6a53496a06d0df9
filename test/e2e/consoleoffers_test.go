//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/admin"
)

// addUser creates a user for a bucket or a folder, as the console does, and returns its keys.
func (p *process) addUser(name, bucket, prefix string, write bool) (access, secret string) {
	p.t.Helper()
	c := &admin.Client{Base: "http://" + p.admin, AccessKey: p.access, SecretKey: p.secret}
	k, err := admin.AddUser.Call(p.t.Context(), c, &admin.UserSpec{Name: name, Bucket: bucket, Prefix: prefix, Write: write})
	if err != nil {
		p.t.Fatal(err)
	}
	return k.AccessKey, k.SecretKey
}

// offer is everything that a part of a page offers, after some clicks.
type offer struct {
	hash, clicks, part, want string // clicks and want are labels with | between them
}

// consoleOffers compares all controls that limited users get with a list. So a new control fails here until it asks for
// its permission, or is added to the list. No page may send a request that is denied.
func consoleOffers(t *testing.T, b *chrome, p *process, home string) {
	c := p.client()
	versionedBucket(t, c, "offers")
	for _, key := range []string{"in/a", "in/a", "in/gone"} {
		put(t, c, "offers", key, []byte("text"))
	}
	if _, err := c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String("offers"), Key: aws.String("in/gone")}); err != nil {
		t.Fatal(err)
	}
	const (
		folder, file = "#/b/offers?p=in%2F", "#/b/offers?p=in%2F&o=in%2Fa"
		menu         = "Refresh|Download folder (ZIP)|Share folder…|Share links…|Storage usage"
		tabs         = "About|Versions|Tags"
	)
	root := arrives(b, home, 1280, p.access, p.secret)
	for _, user := range []struct {
		name, prefix string
		write        bool
		more         string // another statement
		offers       []offer
	}{
		{"reader", "in/", false, "", []offer{
			{folder, "", "nav, .head, .tools", "Buckets|in|More|" + menu + "|Show deleted"},
			{folder, "Show deleted|Select gone", ".chosen, .rows", "Select all 2|Clear selection|a|Download a|gone"},
			{folder, "Select a", ".chosen", "Download|Share|Clear selection"},
			{file, "Versions", ".details", "Close|Download|Share|" + tabs + "|Download this version|Download this version"},
			{file, "Tags", ".details-body", ""},
			{"#/usage/offers?p=in%2F", "", "main", "Show files"},
		}},
		{"writer", "", true, "", []offer{
			{folder, "", "nav, .head",
				"Buckets|offers|in|Upload files|Upload folder|More|New folder…|" + menu + "|Restore archived files…|Empty bucket…"},
			{folder, "Show deleted|Select gone", ".chosen, .rows", "Restore|Select all 2|Clear selection|a|Download a|gone|Restore gone"},
			{file, "Versions", ".details", "Close|Download|Share|More actions for this file|Rename or move|Delete|" + tabs + "|Download this version|Download this version|Restore this version"},
			{file, "Tags", ".details-body", "Add|Save"},
			{"#/usage/offers", "", "main", "Show files|Empty bucket…|in"},
		}},
		{"sees-names", "in/", false, `{"Effect":"Allow","Action":"s3:ListAllMyBuckets","Resource":"*"}`, []offer{
			{"#/buckets", "", "main", "offers/in/"},
		}},
		{"observer", "", false, `{"Effect":"Allow","Action":["cairn:Get*","iam:List*","s3:Get*","s3:List*"],"Resource":"*"}`, []offer{
			{"#/store", "", "nav, .head", "Buckets|Usage|Limits|Reports|Store|Traffic|Alarms|Events|Replication|Import|Users|Company logins"},
			{"#/users", "", ".head, td", ""},
			{"#/users/reader", "", "main", "Users"},
			{"#/users", "", ".card", ""},
			{"#/replication", "", "main", ""},
			{"#/events", "", "main", ""},
			{"#/alarms", "", "main", ""},
			{"#/settings/offers", "", "#tab-panel", ""},
			{"#/settings/offers?tab=lifecycle", "", "#tab-panel", ""},
			{"#/settings/offers?tab=events", "", "#tab-panel", ""},
			{"#/settings/offers?tab=access", "", "#tab-panel", ""},
			{"#/settings/offers?tab=website", "", "#tab-panel", ""},
		}},
		{"key-keeper", "", false, `{"Effect":"Allow","Action":["cairn:GetUsers","cairn:ChangeUsers"],"Resource":"*"},{"Effect":"Allow","Action":"iam:CreateAccessKey","Resource":"arn:aws:iam::*:user/reader"}`, []offer{
			{"#/users/reader", "", "main", "Users|Actions for reader|Create key|Create key"},
			{"#/users/writer", "", "main", "Users"},
		}},
	} {
		access, secret := p.addUser(user.name, "offers", user.prefix, user.write)
		if user.more != "" {
			if err := root.run(`import(performance.getEntriesByType('resource').find((e) => e.name.endsWith('/api.js')).name).then((api) =>
				api.iam('PutUserPolicy', {UserName: `+js(user.name)+`, PolicyName: 'more', PolicyDocument: `+js(`{"Version":"2012-10-17","Statement":[`+user.more+`]}`)+`})).then(() => {})`, nil); err != nil {
				t.Fatal(err)
			}
		}
		w := arrives(b, home, 1280, access, secret)
		for _, o := range user.offers {
			w.starts(o.hash)
			for label := range strings.FieldsFuncSeq(o.clicks, func(r rune) bool { return r == '|' }) {
				w.click(label)
				w.settles()
			}
			if got := strings.Join(w.offered(o.part), "|"); got != o.want {
				t.Errorf("%s at %s after %q gets\n%s, want\n%s", user.name, o.hash, o.clicks, got, o.want)
			}
			w.noErrors()
		}
		w.do("Page.close", nil)
	}
}
