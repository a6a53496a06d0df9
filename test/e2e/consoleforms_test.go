//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// formTest is a form of the console that changes something that exists: how to open it, and one change of each control.
type formTest struct {
	hash   string
	clicks []string // what to click on that page, by name
	edits  []edit
	first  string // a script that prepares the bucket
}

// edit is a value for a control, and the differences that it makes to everything that forms can change.
type edit struct {
	name, value string
	want        []string
}

// full is the bucket of the test, in which every setting has a value.
const full = "full"

// fullSettings use the elements that the forms show, and others.
func fullSettings() [][2]string {
	return [][2]string{
		{"object-lock", `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>`},
		{"encryption", `<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>alias/aws/s3</KMSMasterKeyID></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>`},
		{"lifecycle", `<LifecycleConfiguration><Rule><ID>one</ID><Filter><And><Prefix>a/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And></Filter><Status>Enabled</Status><Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition><Transition><Days>90</Days><StorageClass>GLACIER_IR</StorageClass></Transition><Expiration><Days>400</Days></Expiration><NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>` +
			`<Rule><ID>two</ID><Filter><Prefix>b/</Prefix></Filter><Status>Disabled</Status><AbortIncompleteMultipartUpload><DaysAfterInitiation>3</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>`},
		{"notification", `<NotificationConfiguration><QueueConfiguration><Id>one</Id><Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue><Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:Delete</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>a/</Value></FilterRule><FilterRule><Name>suffix</Name><Value>.jpg</Value></FilterRule></S3Key></Filter></QueueConfiguration>` +
			`<TopicConfiguration><Id>two</Id><Topic>arn:aws:sns:us-east-1:000000000000:other</Topic><Event>s3:ObjectTagging:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>z/</Value></FilterRule></S3Key></Filter></TopicConfiguration></NotificationConfiguration>`},
		{"publicAccessBlock", `<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls><BlockPublicPolicy>false</BlockPublicPolicy><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>`},
		{"cors", `<CORSConfiguration><CORSRule><ID>c</ID><AllowedOrigin>https://a.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod><MaxAgeSeconds>9</MaxAgeSeconds></CORSRule></CORSConfiguration>`},
		{"website", `<WebsiteConfiguration><IndexDocument><Suffix>i.html</Suffix></IndexDocument><ErrorDocument><Key>e.html</Key></ErrorDocument><RoutingRules><RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith>new/</ReplaceKeyPrefixWith></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>`},
		{"tagging", `<Tagging><TagSet><Tag><Key>cost</Key><Value>a=b</Value></Tag></TagSet></Tagging>`},
		{"policy", `{"Version":"2012-10-17","Statement":[{"Sid":"a","Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::full/secret/*"}]}`},
	}
}

const fullObject = "dir/a b+ü.txt"

// formTests has every form. The names are those of changeForm in the code.
func formTests() map[string]formTest {
	settings := func(tab string) string { return "#/settings/" + full + "?tab=" + tab }
	rules := fullSettings()[2][1]
	object := "#/b/" + full + "?p=dir%2F&o=dir%2Fa+b%2B%C3%BC.txt"
	return map[string]formTest{
		"object-lock": {settings("general"), nil, []edit{
			{"days", "20", []string{"-object-lock Years=1", "+object-lock Days=20"}},
			{"mode", "COMPLIANCE", []string{"-object-lock Mode=GOVERNANCE", "+object-lock Mode=COMPLIANCE"}},
		}, ""},
		"encryption": {settings("general"), nil, []edit{
			{"key", "alias/other", []string{"-encryption KMSMasterKeyID=alias/aws/s3", "+encryption KMSMasterKeyID=alias/other"}},
			{"bucketkey", "false", []string{"-encryption BucketKeyEnabled=true", "+encryption BucketKeyEnabled=false"}},
			{"how", "AES256", []string{"-encryption KMSMasterKeyID=alias/other", "-encryption SSEAlgorithm=aws:kms", "+encryption SSEAlgorithm=AES256"}},
		}, ""},
		"history": {settings("general"), nil, []edit{
			{"days", "30", []string{"-history days=0", "+history days=30"}},
		}, ""},
		"lifecycle-rule": {settings("lifecycle"), []string{"Change"}, []edit{
			{"id", "uno", []string{"-lifecycle ID=one", "+lifecycle ID=uno"}},
			{"prefix", "c/", []string{"-lifecycle Prefix=a/", "+lifecycle Prefix=c/"}},
			{"expire", "500", []string{"-lifecycle Days=400", "+lifecycle Days=500"}},
			{"class", "INTELLIGENT_TIERING", []string{"-lifecycle StorageClass=STANDARD_IA", "+lifecycle StorageClass=INTELLIGENT_TIERING"}},
			{"move", "40", []string{"-lifecycle Days=30", "+lifecycle Days=40"}},
			{"old", "8", []string{"-lifecycle NoncurrentDays=7", "+lifecycle NoncurrentDays=8"}},
			{"abort", "5", nil}, // a rule with tags can't have it
			{"on", "false", []string{"-lifecycle Status=Enabled", "+lifecycle Status=Disabled"}},
		}, ""},
		"lifecycle-xml": {settings("lifecycle"), []string{"Edit as XML"}, []edit{
			{"xml", strings.Replace(rules, "400", "401", 1), []string{"-lifecycle Days=400", "+lifecycle Days=401"}},
		}, `forms.put({bucket: 'full'}, 'lifecycle', ` + js(rules) + `, {'x-amz-transition-default-minimum-object-size': 'varies_by_storage_class'})`},
		"event-rule": {settings("events"), []string{"Change"}, []edit{
			{"id", "uno", []string{"-notification Id=one", "+notification Id=uno"}},
			{"target", "other", []string{"-notification Queue=arn:aws:sqs:us-east-1:000000000000:hook", "+notification Queue=arn:aws:sqs:us-east-1:000000000000:other"}},
			{"s3:ObjectCreated:*", "false", []string{"-notification Event=s3:ObjectCreated:*"}},
			{"s3:ObjectRemoved:*", "true", nil}, // overlaps with an event that the rule has
			{"s3:ObjectTagging:*", "true", []string{"+notification Event=s3:ObjectTagging:*"}},
			{"s3:ObjectRestore:*", "true", []string{"+notification Event=s3:ObjectRestore:*"}},
			{"s3:LifecycleExpiration:*", "true", []string{"+notification Event=s3:LifecycleExpiration:*"}},
			{"s3:LifecycleTransition", "true", []string{"+notification Event=s3:LifecycleTransition"}},
			{"s3:Replication:*", "true", []string{"+notification Event=s3:Replication:*"}},
			{"prefix", "c/", []string{"-notification Value=a/", "+notification Value=c/"}},
			{"suffix", "", []string{"-notification Name=Suffix", "-notification Value=.jpg"}},
		}, ""},
		"policy": {settings("access"), nil, []edit{
			{"policy", "", []string{`-policy {"Version":"2012-10-17","Statement":[{"Sid":"a","Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::full/secret/*"}]}`, "+policy "}},
		}, ""},
		"public-access": {settings("access"), nil, []edit{
			{"BlockPublicPolicy", "true", []string{"-publicAccessBlock BlockPublicPolicy=false", "+publicAccessBlock BlockPublicPolicy=true"}},
			{"RestrictPublicBuckets", "false", []string{"-publicAccessBlock RestrictPublicBuckets=true", "+publicAccessBlock RestrictPublicBuckets=false"}},
			{"BlockPublicAcls", "false", []string{"-publicAccessBlock BlockPublicAcls=true", "+publicAccessBlock BlockPublicAcls=false"}},
			{"IgnorePublicAcls", "false", []string{"-publicAccessBlock IgnorePublicAcls=true", "+publicAccessBlock IgnorePublicAcls=false"}},
		}, ""},
		"cors": {settings("access"), nil, []edit{
			{"cors", "", []string{"-cors AllowedMethod=GET", "-cors AllowedOrigin=https://a.example", "-cors ID=c", "-cors MaxAgeSeconds=9"}},
		}, ""},
		"website": {settings("website"), nil, []edit{
			{"index", "home.html", []string{"-website Suffix=i.html", "+website Suffix=home.html"}},
			{"error", "", []string{"-website Key=e.html"}},
			{"on", "false", []string{"-website KeyPrefixEquals=old/", "-website ReplaceKeyPrefixWith=new/", "-website Suffix=home.html"}},
		}, ""},
		"website-xml": {settings("website"), nil, []edit{
			{"xml", "", []string{"-website HostName=www.example.com"}},
		}, `forms.put({bucket: 'full'}, 'website', '<WebsiteConfiguration><RedirectAllRequestsTo><HostName>www.example.com</HostName></RedirectAllRequestsTo></WebsiteConfiguration>')`},
		"object": {object, []string{"About", "Change type and metadata"}, []edit{
			{"Content-Type", "text/markdown", []string{"-object Content-Type=text/plain", "+object Content-Type=text/markdown"}},
			{"Cache-Control", "max-age=9", []string{"-object Cache-Control=max-age=60", "+object Cache-Control=max-age=9"}},
			{"Content-Disposition", "", []string{`-object Content-Disposition=attachment; filename="a.txt"`, "+object Content-Disposition="}},
			{"Content-Encoding", "br", []string{"-object Content-Encoding=identity", "+object Content-Encoding=br"}},
			{"Content-Language", "en", []string{"-object Content-Language=de", "+object Content-Language=en"}},
			{"Expires", "", []string{"-object Expires=Thu, 01 Jan 2099 00:00:00 GMT", "+object Expires="}},
			{"X-Amz-Website-Redirect-Location", "/c", []string{"-object X-Amz-Website-Redirect-Location=/b", "+object X-Amz-Website-Redirect-Location=/c"}},
			{"metadata", `[["color","red"],["über","x"]]`, nil}, // not a valid name
			{"metadata", `[["color","blau: ü=1"],["size","9"]]`, []string{"-object color=red", "+object color=blau: ü=1", "+object size=9"}},
		}, ""},
		"tags": {object, []string{"Tags"}, []edit{
			{"tags", `[["a=b","c"],["team: red",""]]`, []string{"-tagging Key=team", "+tagging Key=team: red", "-tagging Value=x", "+tagging Value="}},
		}, ""},
		"retention": {object, []string{"Lock"}, []edit{
			{"until", "2097-02-03", []string{"-object x-amz-object-lock-retain-until-date=2096-01-01T10:20:30.000Z", "-retention RetainUntilDate=2096-01-01T10:20:30.000Z", "+object x-amz-object-lock-retain-until-date=2097-02-03T00:00:00.000Z", "+retention RetainUntilDate=2097-02-03T00:00:00.000Z"}},
			{"mode", "COMPLIANCE", []string{"-object x-amz-object-lock-mode=GOVERNANCE", "-retention Mode=GOVERNANCE", "+object x-amz-object-lock-mode=COMPLIANCE", "+retention Mode=COMPLIANCE"}},
		}, ""},
		"alarms": {"#/alarms", []string{"Notifications"}, []edit{
			{"days", "12", []string{"-alarms days=14", "+alarms days=12"}},
			{"to-hook", "false", []string{"-alarms target=hook"}},
			{"to-other", "true", []string{"+alarms target=other"}},
		}, ""},
		"limits": {"#/limits", []string{"Edit"}, []edit{
			{"size", "1,5T", nil},
			{"objects", "900", []string{"+limits objects=900"}},
			{"buckets", "90", []string{"+limits buckets=90"}},
			{"bucket-size", "1 TiB", []string{"+limits bucket-size=1099511627776"}},
			{"bucket-objects", "800", []string{"+limits bucket-objects=800"}},
			{"read-requests", "9000", []string{"+limits read-requests=9000"}},
			{"write-requests", "8000", []string{"+limits write-requests=8000"}},
			{"read-bytes", "2GB", []string{"+limits read-bytes=2000000000"}},
			{"write-bytes", "1GB", []string{"+limits write-bytes=1000000000"}},
			{"size", "", []string{"-limits size=1000000001"}},
		}, ""},
		"iam-policy": {"#/users/ann", []string{"Policy bucket-full", "Edit policy bucket-full"}, []edit{
			{"policy", `{"Statement":[{"Effect":"Maybe"}]}`, nil},
			{"policy", `{"Version":"2012-10-17","Statement":[{"Sid":"List","Effect":"Allow","Action":"s3:ListBucket","Resource":"*"}]}`,
				[]string{"-user statement=Bucket", "-user statement=DefaultKey", "-user statement=Objects"}},
		}, ""},
		"user-permissions": {"#/users/ann", nil, []edit{
			{"add", "arn:aws:iam::aws:policy/PowerUserAccess", []string{"+user policy=arn:aws:iam::aws:policy/PowerUserAccess"}},
			{"policy-arn:aws:iam::aws:policy/PowerUserAccess", "false", []string{"-user policy=arn:aws:iam::aws:policy/PowerUserAccess"}},
			{"policy-arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess", "false", []string{"-user policy=arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}},
			{"group-staff", "false", []string{"-user group=staff"}},
			{"group-guests", "true", []string{"+user group=guests"}},
		}, ""},
	}
}

// formsInCode finds the names of all forms that change something that exists.
func formsInCode(t *testing.T) (names []string) {
	t.Helper()
	files, err := filepath.Glob(testkit.RepoPath("server", "console", "app", "*.js"))
	if err != nil || len(files) < 10 {
		t.Fatalf("found the files %v (%v), want at least 10", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		calls := regexp.MustCompile(`\b(?:changeForm|checkedForm)\((?:bucket, )?'([^']*)'`).FindAllStringSubmatch(string(text), -1)
		for _, c := range calls {
			names = append(names, c[1])
		}
	}
	slices.Sort(names)
	return names
}

// formStage is a store in which everything that forms can change has a value, and a browser with the console.
type formStage struct {
	*tab
	t *testing.T
}

func newFormStage(t *testing.T) *formStage {
	at := freePorts(t, 1)[0]
	p := start(t, "--console-listen", at)
	ear := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(ear.Close)
	for _, name := range []string{"hook", "other"} {
		if code, out, errOut := p.cairn("events", "target", "add", name, "webhook", "--set", "url="+ear.URL); code != 0 {
			t.Fatalf("exit %d\n%s%s", code, out, errOut)
		}
	}
	if code, out, errOut := p.cairn("alarms", "tell", "hook"); code != 0 {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	s := &formStage{startChrome(t).tab(1280, 900), t}
	s.open("http://" + at + "/")
	s.signIn(p.access, p.secret)
	s.tools()
	s.must(`forms.begin('full', ` + js(fullObject) + `)`)
	for _, doc := range fullSettings() {
		header := "{}"
		if doc[0] == "lifecycle" {
			header = `{'x-amz-transition-default-minimum-object-size': 'varies_by_storage_class'}`
		}
		s.must(`forms.put({bucket: 'full'}, ` + js(doc[0]) + `, ` + js(doc[1]) + `, ` + header + `)`)
	}
	if code, out, errOut := p.admins("user", "add", "ann", "--bucket", full, "--read-only"); code != 0 {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	if code, out, errOut := p.admins("limits", "set", "--account", "root", "--size", "1000000001"); code != 0 {
		t.Fatalf("exit %d\n%s%s", code, out, errOut)
	}
	for _, group := range []string{"staff", "guests"} {
		s.must(`forms.iam('CreateGroup', {GroupName: '` + group + `'})`)
	}
	s.must(`forms.iam('AddUserToGroup', {GroupName: 'staff', UserName: 'ann'})`)
	s.must(`forms.iam('AttachUserPolicy', {PolicyArn: 'arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess', UserName: 'ann'})`)
	return s
}

func (s *formStage) tools() {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "forms.js"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.must(string(text))
}

func (s *formStage) must(script string) {
	s.t.Helper()
	if err := s.run(script, nil); err != nil {
		s.t.Fatalf("cannot run the script %.200s: %v", script, err)
	}
}

// state returns everything that forms could change, a line for each value.
func (s *formStage) state() (lines []string) {
	s.t.Helper()
	return s.stateOf(fullObject)
}

func (s *formStage) stateOf(key string) (lines []string) {
	s.t.Helper()
	if err := s.run(`forms.state('full', `+js(key)+`, 'ann')`, &lines); err != nil {
		s.t.Fatal(err)
	}
	slices.Sort(lines)
	return lines
}

// difference returns the lines that were removed (-) and added (+).
func difference(before, after []string) (out []string) {
	count := map[string]int{}
	for _, l := range before {
		count[l]--
	}
	for _, l := range after {
		count[l]++
	}
	for l, n := range count {
		for range max(n, -n) {
			out = append(out, map[bool]string{true: "+", false: "-"}[n > 0]+l)
		}
	}
	slices.Sort(out)
	return out
}

// opens shows a form anew.
func (s *formStage) opens(name string, f formTest) {
	s.t.Helper()
	s.must(`document.querySelectorAll('dialog[open]').forEach((d) => d.close()); document.querySelector('.messages')?.replaceChildren()`)
	s.visit("#/store")
	s.visit(f.hash)
	for _, c := range f.clicks {
		s.click(c)
	}
	s.until("the form "+name, `document.querySelector('form[data-form="`+name+`"]')`)
}

func (s *formStage) submit(name string) (problem string) {
	s.t.Helper()
	if err := s.run(`forms.submit('`+name+`')`, &problem); err != nil {
		s.t.Fatal(err)
	}
	return problem
}

// TestConsoleFormsChangeOnlyWhatWasEdited opens every form of the console that changes something. Saved without a
// change it makes no difference, and each single change makes exactly that one, to all that forms can change. A new
// form, or a new control, fails here until formTests has it.
func TestConsoleFormsChangeOnlyWhatWasEdited(t *testing.T) {
	tier.Release(t)
	all := formTests()
	var tested []string
	for name := range all {
		tested = append(tested, name)
	}
	slices.Sort(tested)
	if code := formsInCode(t); !slices.Equal(code, tested) {
		t.Fatalf("the code has the forms %q\nand formTests has %q", code, tested)
	}
	s := newFormStage(t)
	last := []string{"lifecycle-xml", "website-xml"} // these replace what other forms show
	tested = append(slices.DeleteFunc(tested, func(n string) bool { return slices.Contains(last, n) }), last...)
	for _, name := range tested {
		s.part(t, name, func(t *testing.T) {
			s.t = t
			if all[name].first != "" {
				s.must(all[name].first)
			}
			s.checkForm(name, all[name])
		})
	}
}

func (s *formStage) checkForm(name string, f formTest) {
	s.opens(name, f)
	var controls, edited []string
	if err := s.run(`forms.names('`+name+`')`, &controls); err != nil {
		s.t.Fatal(err)
	}
	for _, e := range f.edits {
		edited = append(edited, e.name)
	}
	for _, c := range controls {
		if !slices.Contains(edited, c) {
			s.t.Errorf("formTests has no change of the control %q", c)
		}
	}
	before := s.state()
	if problem := s.submit(name); problem != "" {
		s.t.Errorf("saved without a change: %s", problem)
	}
	if d := difference(before, s.state()); len(d) > 0 {
		s.t.Errorf("saved without a change:\n  %s", strings.Join(d, "\n  "))
	}
	for _, e := range f.edits {
		s.opens(name, f)
		s.must(fmt.Sprintf(`forms.set('%s', %s, %s)`, name, js(e.name), js(e.value)))
		problem := s.submit(name)
		after := s.state()
		want := slices.Sorted(slices.Values(e.want))
		if d := difference(before, after); !slices.Equal(d, want) || (problem != "") != (e.want == nil) {
			s.t.Errorf("%s = %q, with the message %q:\n  %s\nwant\n  %s", e.name, e.value, problem, strings.Join(d, "\n  "), strings.Join(want, "\n  "))
		}
		before = after
	}
}

func TestConsoleSetsAQuota(t *testing.T) {
	tier.Release(t)
	s := newFormStage(t)
	s.visit("#/limits")
	s.click("Set limits")
	s.must(`document.querySelector('dialog[open] [name=name]').value = 'full'`)
	s.click("Continue")
	s.until("the form", `document.querySelector('form[data-form="limits"]')`)
	s.must(`document.querySelector('[name=size]').value = '3 B'; document.querySelector('[name=read-bytes]').value = '100 MB'`)
	if problem := s.submit("limits"); problem != "" {
		t.Fatalf("the form reports %q, want success", problem)
	}
	s.until("the note on the exceeded quota", `document.body.innerText.includes('Nothing is deleted')`)
	s.shot("limits")
	s.click("Edit")
	s.until("the form", `document.querySelector('dialog[open] [name=buckets]')`)
	s.shot("limits-form")
}
