//go:build e2e

package e2e

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit/tier"
)

// TestConsoleAdministersWithoutCommands: a colleague, policies and replication need nothing but the browser.
func TestConsoleAdministersWithoutCommands(t *testing.T) {
	tier.Release(t)
	inOwnBuckets(t, map[string]func(*workplace){"colleague": (*workplace).invitesColleague, "policies": (*workplace).editsPolicies, "photos": (*workplace).setsUpReplication})
}

// facts returns the values that the open dialog lists, by their names.
func (p *person) facts() (facts map[string]string) {
	p.t.Helper()
	p.see("Copy the secret key now")
	if err := p.run(`Object.fromEntries([...document.querySelectorAll('dialog[open] dt')].map((e) => [e.textContent, e.nextSibling.textContent]))`, &facts); err != nil {
		p.t.Fatal(err)
	}
	return facts
}

func (w *workplace) invitesColleague() {
	w.starts("#/users")
	w.click("Create user")
	w.fill("Name", "Anna Schmidt")
	w.fill("Bucket", w.bucket)
	w.click("Create user")
	w.shows("user-name", "For example: anna.schmidt")
	w.fill("Name", "anna.schmidt")
	w.click("Create user")
	login := w.facts()
	w.shows("user-credentials", "Copy sign-in details")

	anna := w.chrome.tab(1280, 800)
	defer anna.do("Page.close", nil)
	tries := func(password string) {
		anna.open("about:blank")
		anna.open(login["Console"])
		anna.fill("User or access key", login["User"])
		anna.fill("Password or secret key", password)
		anna.until("the form works", `!document.querySelector('form.sign-in button:disabled')`)
		anna.click("Sign in")
	}
	tries(login["Password"])
	anna.fill("New password", "Her own passw0rd")
	anna.click("Sign in")
	anna.see("This folder is empty")
	anna.see("anna.schmidt\nUser")
	anna.click("Sign out")
	anna.see("Where are my keys?")

	w.click("Show permissions")
	w.shows("user-page", "anna.schmidt has a password")
	w.click("Disable")
	w.see("Saved")
	w.starts("#/users")
	w.shows("users", "Password, 1 disabled key")
	w.click("anna.schmidt")
	w.click("Remove password")
	w.click("Remove password")
	w.see("anna.schmidt has no password")
	tries("Her own passw0rd")
	anna.see("is incorrect")
	anna.trouble() // the browser notes the 409 and the 401

	w.click("Actions for anna.schmidt")
	w.click("Disable user")
	w.click("Disable user")
	w.until("the user is disabled", `document.querySelector('.head .badge') && !document.querySelector('dialog[open]')`)
	w.click("Actions for anna.schmidt")
	w.click("Enable user")
	w.until("the user is enabled", `!document.querySelector('.head .badge')`)
}

func (w *workplace) editsPolicies() {
	const editor = "Policy in the JSON format of AWS"
	access, secret := w.server.addUser("bob", w.bucket, "own/", false)
	bob := endpoint{w.server.host, access, secret}.client()
	allows := func(key, button string) {
		w.t.Helper()
		put(w.t, w.root, w.bucket, key, []byte(key))
		w.fill(editor, `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::policies/`+key+`"}]}`)
		w.click(button)
		w.until("the policy is saved", `!document.querySelector('dialog[open]')`)
	}
	w.starts("#/users/bob")
	w.click("Create policy")
	w.fill("Name", "bucket-policies")
	w.click("Create policy")
	w.see("already has a policy")
	w.fill("Name", "more")
	const misspelled = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:DeleteObjects","Resource":"*"}]}`
	w.fill(editor, misspelled)
	w.click("Create policy")
	w.shows("policy-warning", "unknown action s3:DeleteObjects")
	allows("a b+ü%", "Create policy")
	wantObject(w.t, bob, w.bucket, "a b+ü%", []byte("a b+ü%"))
	w.click("Policy more")
	w.click("Edit policy more")
	w.until("the policy as it was written", `document.querySelector('dialog textarea')?.value.includes('policies/a b+ü%')`)
	w.shows("policy-editor", "Changes apply to bob")
	w.fill(editor, "{")
	w.click("Save")
	w.see("not valid JSON")
	allows("second", "Save")
	wantObject(w.t, bob, w.bucket, "second", []byte("second"))
	for _, folder := range []string{"one/", "two/", "three/"} { // more than the user's own policies can hold
		w.click("Add access")
		w.fill("Bucket", w.bucket)
		w.fill("Permissions", "1")
		w.fill("Only in this folder", folder)
		w.click("Add access")
		w.until("the access is added", `!document.querySelector('dialog[open]')`)
		put(w.t, bob, w.bucket, folder+"a", nil)
	}

	w.starts("#/users")
	w.click("Create policy")
	w.fill("Name", "team")
	allows("v1", "Create policy")
	for v := 2; v <= 6; v++ { // one more than IAM keeps
		w.click("Edit policy team")
		allows(fmt.Sprint("v", v), "Save")
	}
	w.trouble() // the browser notes the 409
	w.shows("policies", "not attached")
	w.click("Edit policy team")
	w.until("the last version", `document.querySelector('dialog textarea')?.value.includes('policies/v6')`)
	w.fill(editor, misspelled)
	w.click("Save")
	w.see("unknown action s3:DeleteObjects")
	w.click("Save")
	w.until("the policy is saved as it is", `!document.querySelector('dialog[open]')`)
	w.trouble() // the 409 again
	w.click("Delete policy team")
	w.click("Delete policy")
	w.see("Policy deleted")
}

func (w *workplace) setsUpReplication() {
	at := freePorts(w.t, 1)[0]
	east := start(w.t, "--console-listen", at)
	if _, err := east.client().CreateBucket(w.t.Context(), &s3.CreateBucketInput{Bucket: aws.String("copy")}); err != nil {
		w.t.Fatal(err)
	}
	put(w.t, east.client(), "copy", "a", []byte("of east"))
	there := arrives(w.chrome, "http://"+at+"/", 1280, east.access, east.secret)
	there.starts("#/replication")
	there.click("Receive from another store")
	there.fill("Name of the user", "from-west")
	there.click("Create key")
	there.see("Replication needs versioning")
	there.shot("replication-receive")
	there.click("Enable versioning")
	there.click("Create key")
	site := there.facts()
	there.see("works only on the server itself")
	there.do("Page.close", nil)

	put(w.t, w.root, w.bucket, "a", []byte("of west"))
	w.starts("#/replication")
	w.click("Add site")
	w.fill("Name", "east")
	for _, name := range []string{"Endpoint", "Access key", "Secret key"} {
		w.fill(name, site[name])
	}
	w.click("Test and add")
	w.shows("replication-site", "Use an HTTPS endpoint")
	w.click("Allow an endpoint without TLS Anyone on the network can then read the replicated objects.")
	w.click("Test and add")
	w.click("Replicate a bucket")
	w.fill("Bucket", w.bucket)
	w.fill("Bucket at the site", "copy")
	w.shows("replication-rule", "existing and new objects")
	w.click("Start replication")
	w.shows("replication-plan", "1 object there will get another current version")
	wantObject(w.t, east.client(), "copy", "a", []byte("of east"))
	w.click("Replicate anyway")
	w.shows("replication-running", "up to date")
	wantObject(w.t, east.client(), "copy", "a", []byte("of west"))
	w.click("Stop…")
	w.click("Stop replication")
	w.see("No bucket is replicated")

	rule := types.ReplicationRule{Status: "Enabled", Priority: aws.Int32(1), Filter: &types.ReplicationRuleFilter{}, DeleteMarkerReplication: &types.DeleteMarkerReplication{Status: "Disabled"},
		Destination: &types.Destination{Bucket: aws.String("arn:aws:s3:::copy")}} // as at AWS, it names no site
	if _, err := w.root.PutBucketReplication(w.t.Context(), &s3.PutBucketReplicationInput{Bucket: &w.bucket,
		ReplicationConfiguration: &types.ReplicationConfiguration{Role: aws.String("arn:aws:iam::123456789012:role/replication"), Rules: []types.ReplicationRule{rule}}}); err != nil {
		w.t.Fatal(err)
	}
	w.starts("#/replication")
	w.click("Stop…")
	w.click("Stop replication")
	w.see("No bucket is replicated")
	w.click("Remove east")
	w.click("Remove site")
	w.see("Removed site east")
}
