//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// goes opens a page by the navigation and waits for it.
func (p *person) goes(page string) {
	p.t.Helper()
	p.page(page)
	p.until("the page "+page, `document.querySelector('main:not([aria-busy]) h1')?.innerText === `+js(page))
}

// took fails if a task needed more clicks than it may.
func (p *person) took(task string, most int) {
	p.t.Helper()
	p.t.Logf("%s: %d clicks", task, p.clicks)
	if p.clicks > most {
		p.t.Errorf("%s takes %d clicks, want at most %d", task, p.clicks, most)
	}
	p.clicks = 0
}

// TestConsoleTasks has a user do common tasks, on a desktop and on a phone.
func TestConsoleTasks(t *testing.T) {
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	b := startChrome(t)
	for _, device := range []struct {
		name        string
		wide, extra int // extra clicks on the button of the navigation
	}{{"desktop", 1280, 0}, {"phone", 390, 1}} {
		b.part(t, device.name, func(t *testing.T) {
			w := &person{tab: b.tab(device.wide, 800)}
			w.open("http://" + at + "/")
			w.signIn(p.access, p.secret)
			bucket := "photos-" + device.name
			createsBucket(t, w, p.client(), bucket)
			deletesAfter(t, w, p.client(), bucket)
			createsLogin(t, w, p, b, "http://"+at+"/", bucket, device.wide, device.extra)
		})
	}
}

func createsBucket(t *testing.T, w *person, c *s3.Client, bucket string) {
	w.goes("Buckets")
	w.clicks = 0
	w.click("Create bucket")
	w.fill("Name", bucket)
	w.click("Create bucket")
	w.see("This folder is empty")
	w.took("create a bucket", 2)

	// A name that is not valid, and one that is in use.
	if _, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusSuspended}}); err != nil {
		t.Fatal(err)
	}
	w.goes("Buckets")
	w.click("Create bucket")
	w.fill("Name", "My Photos")
	w.click("Create bucket")
	w.see("For example: my-photos")
	w.fill("Name", bucket)
	w.click("Create bucket")
	w.see("is already in use")
	w.checkPage("an error in a form")
	w.click("Cancel")
	if v, err := c.GetBucketVersioning(t.Context(), &s3.GetBucketVersioningInput{Bucket: &bucket}); err != nil || v.Status != "Suspended" {
		t.Errorf("the bucket that was there has versioning %v, %v", v, err)
	}
	w.clicks = 0
}

func deletesAfter(t *testing.T, w *person, c *s3.Client, bucket string) {
	w.goes("Buckets")
	w.clicks = 0
	w.click("Settings of " + bucket)
	w.click("Lifecycle")
	w.click("Create rule")
	w.fill("Delete after days", "30")
	w.click("Show the effect")
	w.see("Nothing was changed")
	w.click("Save")
	w.see("delete after 30 days")
	w.took("delete after 30 days", 5)
	rules, err := c.GetBucketLifecycleConfiguration(t.Context(), &s3.GetBucketLifecycleConfigurationInput{Bucket: &bucket})
	if err != nil || len(rules.Rules) != 1 || aws.ToInt32(rules.Rules[0].Expiration.Days) != 30 {
		t.Errorf("%+v, %v", rules, err)
	}
}

func createsLogin(t *testing.T, w *person, p *process, b *chrome, home, bucket string, wide, extra int) {
	c := p.client()
	for _, key := range []string{"client-01/ours.txt", "client-010/theirs.txt"} {
		put(t, c, bucket, key, []byte(key))
	}
	user := "ann-" + bucket
	w.goes("Users")
	w.clicks = extra + 1
	w.click("Create user")
	w.fill("Name", user)
	w.fill("Bucket", bucket)
	w.fill("Only in this folder", "/client-01")
	w.see("Grants access to the folder " + bucket + "/client-01/.")
	w.click("Create user")
	w.see("Copy the secret key now")
	w.took("create a login for one folder", 3+extra)
	var keys []string
	if err := w.run(`[...document.querySelectorAll('dialog[open] code')].map((e) => e.textContent)`, &keys); err != nil || len(keys) < 2 {
		t.Fatal(keys, err)
	}

	// The new user starts in the folder and is offered only what is allowed.
	r := &person{tab: b.tab(wide, 800)}
	r.open(home)
	r.fill("User or access key", keys[0])
	r.fill("Password or secret key", keys[1])
	r.until("the form works", `!document.querySelector('form.sign-in button:disabled')`)
	r.click("Sign in")
	r.see("ours.txt")
	r.took("sign in and see the folder", 1)
	r.until("permissions are known", `document.querySelector('nav') && !document.querySelector('main[aria-busy]')`)
	var pages []string
	if err := r.run(`[...document.querySelectorAll('nav li:not([hidden]) a')].map((e) => e.textContent)`, &pages); err != nil || !slices.Equal(pages, []string{"Buckets"}) {
		t.Errorf("the user is offered the pages %q, %v", pages, err)
	}
	r.checkPage("a folder of a limited user")
	as := endpoint{p.host, keys[0], keys[1]}.client()
	if got, err := get(t.Context(), as, bucket, "client-010/theirs.txt"); err == nil {
		t.Errorf("the user can read the folder of another client: %q", got)
	}
	wantObject(t, as, bucket, "client-01/ours.txt", []byte("client-01/ours.txt"))

	// A second bucket, with a preview of what the user sees.
	second := newBucket(t, p.endpoint)
	w.click("Show permissions")
	w.see(user + " sees this in the console:")
	w.clicks = 0
	w.click("Add access")
	w.fill("Bucket", second)
	w.fill("Permissions", "1")
	w.click("Add access")
	w.see("read, upload, delete")
	w.took("give a user another bucket", 2)
	w.checkPage("a user")
	w.checkKeyboard("a user")
	r.open("about:blank")
	r.open(home)
	r.until("both places", `[...document.querySelectorAll('main table a')].map((e) => e.innerText).sort().join() === `+js(strings.Join(sorted(bucket+"/client-01/", second), ",")))
	r.checkPage("the buckets of a limited user")
	r.click(second)
	r.see("This folder is empty")
}

func sorted(s ...string) []string { slices.Sort(s); return s }

// TestConsoleFormsLayout: pages and forms fit any width, and the keyboard reaches everything.
func TestConsoleFormsLayout(t *testing.T) {
	s := newFormStage(t)
	for name, f := range formTests() {
		if name == "website-xml" { // another bucket has that
			continue
		}
		s.part(t, name, func(t *testing.T) {
			s.t = t
			s.size(1280, 900)
			s.opens(name, f)
			s.checkPage(name)
			s.checkKeyboard(name)
			for _, wide := range []int{360, 480, 768, 1024, 2000} {
				s.size(wide, 800)
				var over []string
				if err := s.run(`(() => { const w = document.documentElement.clientWidth; const within = document.querySelector('dialog[open]') || document.body;
					return [...within.querySelectorAll('*')].filter((e) => e.checkVisibility() && e.getBoundingClientRect().right > w + 1 && !e.closest('.tabs, pre, .scroll, .off-screen, .skip')).map((e) => e.outerHTML.slice(0, 100)).slice(0, 3); })()`, &over); err != nil || len(over) > 0 {
					t.Errorf("at %d pixels this is cut off: %q %v", wide, over, err)
				}
				s.shot(fmt.Sprint("form-", name, "-", wide))
			}
		})
	}
}

// TestConsoleMoveKeepsAll: a file that is moved to a folder keeps its name and everything else, and a tag that looks
// like another notation stays one tag.
func TestConsoleMoveKeepsAll(t *testing.T) {
	s := newFormStage(t)
	f := formTests()["tags"]
	s.opens("tags", f)
	s.fill("Key", "team: red")
	s.click("Save")
	s.see("Tags saved")
	before := s.state()
	if !slices.Contains(before, "tagging Key=team: red") || slices.Contains(before, "tagging Key=a=b") {
		t.Errorf("the tags are wrong: %q", before)
	}
	s.must(`document.querySelector('.details .menu-holder button').click()`) // the page has another menu of this name
	s.click("Rename or move")
	s.fill("New name", "done/")
	s.click("Move")
	s.see("Moved to done/a b+ü.txt")
	if d := difference(before, s.stateOf("done/a b+ü.txt")); len(d) > 0 {
		t.Errorf("after the move:\n  %s", strings.Join(d, "\n  "))
	}
}

// TestConsoleFormsConflict: a form never writes over the change of another user.
func TestConsoleFormsConflict(t *testing.T) {
	s := newFormStage(t)
	all := formTests()
	for name, other := range map[string]string{
		"cors":             `forms.put({bucket: 'full'}, 'cors', '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>')`,
		"public-access":    `forms.put({bucket: 'full'}, 'publicAccessBlock', '<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>')`,
		"tags":             `forms.put({bucket: 'full', key: ` + js(fullObject) + `}, 'tagging', '<Tagging><TagSet><Tag><Key>new</Key><Value>1</Value></Tag></TagSet></Tagging>')`,
		"object":           `forms.put({bucket: 'full', key: ` + js(fullObject) + `}, 'legal-hold', '<LegalHold><Status>OFF</Status></LegalHold>')`,
		"user-permissions": `forms.iam('AddUserToGroup', {GroupName: 'guests', UserName: 'ann'})`,
	} {
		s.part(t, name, func(t *testing.T) {
			s.t = t
			s.opens(name, all[name])
			s.must(other)
			before := s.state()
			e := all[name].edits[0]
			s.must(fmt.Sprintf(`forms.set('%s', %s, %s)`, name, js(e.name), js(e.value)))
			if problem := s.submit(name); !strings.Contains(problem, "Another user changed") {
				t.Errorf("the form says %q", problem)
			}
			if d := difference(before, s.state()); len(d) > 0 {
				t.Errorf("the change of another user is gone:\n  %s", strings.Join(d, "\n  "))
			}
		})
	}
}
