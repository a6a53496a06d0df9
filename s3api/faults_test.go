package s3api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"html"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cairn/s3api/objects"
)

// member is a member of an operation's input, from testdata/inputs.txt.
type member struct {
	where    string // header, query or doc
	name     string // of an element its path
	kind     string // string, int, bool, time, blob, struct or enum
	values   []string
	required bool
	repeats  bool
}

// input describes the requests of an operation.
type input struct {
	name, method, uri string
	members           []member
}

func modelInputs(t *testing.T) []input {
	f, err := os.Open("testdata/inputs.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	types := map[string][]string{}
	var all []input
	for s := bufio.NewScanner(f); s.Scan(); {
		w := strings.Fields(s.Text())
		switch {
		case w[0] == "#":
		case w[0] == "type":
			types[w[1]] = w[2:]
		case s.Text()[0] != ' ':
			all = append(all, input{name: w[0], method: w[1], uri: w[2]})
		default:
			kind, repeats := strings.CutSuffix(w[2], "*")
			m := member{where: w[0], kind: kind, repeats: repeats}
			if named := types[kind]; named != nil {
				m.kind, m.values = named[0], named[1:]
			}
			m.name, m.required = strings.CutSuffix(w[1], "!")
			op := &all[len(all)-1]
			op.members = append(op.members, m)
		}
	}
	if len(all) < 111 {
		t.Fatalf("%d operations", len(all))
	}
	return all
}

// invalid returns values that a kind of member cannot have.
func (m *member) invalid() []string {
	switch m.kind {
	case "enum":
		return []string{"Invalid-Value"}
	case "int":
		return []string{"x", "-1", "99999999999999999999"}
	case "bool", "time":
		return []string{"x"}
	}
	return nil
}

// validDocuments returns bodies that the operations accept, with as many elements as can be combined.
func validDocuments() map[string]string {
	return map[string]string{
		"CompleteMultipartUpload":          `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>`,
		"CreateBucket":                     `<CreateBucketConfiguration><LocationConstraint>us-east-1</LocationConstraint><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>`,
		"DeleteObjects":                    `<Delete><Object><Key>gone</Key></Object><Quiet>true</Quiet></Delete>`,
		"PutBucketAbac":                    `<AbacStatus><Status>Enabled</Status></AbacStatus>`,
		"PutBucketAccelerateConfiguration": `<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>`,
		"PutBucketRequestPayment":          `<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>`,
		"PutBucketAcl":                     grantDocument,
		"PutObjectAcl":                     grantDocument,
		"PutBucketCors": `<CORSConfiguration><CORSRule><ID>a</ID><AllowedHeader>x-*</AllowedHeader><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>https://a.example</AllowedOrigin>` +
			`<ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>60</MaxAgeSeconds></CORSRule></CORSConfiguration>`,
		"PutBucketEncryption": `<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>` +
			`<BucketKeyEnabled>false</BucketKeyEnabled></Rule></ServerSideEncryptionConfiguration>`,
		"PutBucketIntelligentTieringConfiguration": `<IntelligentTieringConfiguration><Id>a</Id><Filter><Prefix>p/</Prefix></Filter><Status>Enabled</Status>` +
			`<Tiering><Days>90</Days><AccessTier>ARCHIVE_ACCESS</AccessTier></Tiering></IntelligentTieringConfiguration>`,
		"PutBucketLifecycleConfiguration": `<LifecycleConfiguration><Rule><ID>a</ID><Filter><And><Prefix>p/</Prefix><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>` +
			`<Status>Enabled</Status><Transition><Days>30</Days><StorageClass>GLACIER</StorageClass></Transition><Expiration><Days>400</Days></Expiration>` +
			`<NoncurrentVersionExpiration><NoncurrentDays>9</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>` +
			`<Rule><ID>b</ID><Filter><Prefix>q/</Prefix></Filter><Status>Disabled</Status><AbortIncompleteMultipartUpload><DaysAfterInitiation>3</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>`,
		"PutBucketLogging": `<BucketLoggingStatus><LoggingEnabled><TargetBucket>logs</TargetBucket><TargetPrefix>p/</TargetPrefix>` +
			`<TargetObjectKeyFormat><PartitionedPrefix><PartitionDateSource>EventTime</PartitionDateSource></PartitionedPrefix></TargetObjectKeyFormat></LoggingEnabled></BucketLoggingStatus>`,
		"PutBucketNotificationConfiguration": `<NotificationConfiguration><QueueConfiguration><Id>a</Id><Queue>arn:aws:sqs:us-east-1:1:q</Queue><Event>s3:ObjectCreated:*</Event>` +
			`<Filter><S3Key><FilterRule><Name>prefix</Name><Value>p/</Value></FilterRule></S3Key></Filter></QueueConfiguration></NotificationConfiguration>`,
		"PutBucketOwnershipControls": `<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>`,
		"PutBucketPolicy":            `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"alice-id"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}]}`,
		"PutBucketReplication":       fullReplication,
		"PutBucketTagging":           tagDocument,
		"PutObjectTagging":           tagDocument,
		"PutBucketVersioning":        `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`,
		"PutBucketWebsite": `<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument><ErrorDocument><Key>lost.html</Key></ErrorDocument><RoutingRules><RoutingRule>` +
			`<Condition><KeyPrefixEquals>old/</KeyPrefixEquals><HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition>` +
			`<Redirect><HostName>a.example</HostName><Protocol>https</Protocol><ReplaceKeyWith>new</ReplaceKeyWith><HttpRedirectCode>302</HttpRedirectCode></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>`,
		"PutObject":                  "bytes",
		"UploadPart":                 "bytes",
		"PutObjectLegalHold":         `<LegalHold><Status>OFF</Status></LegalHold>`,
		"PutObjectLockConfiguration": `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>`,
		"PutObjectRetention":         `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>`,
		"PutPublicAccessBlock": `<PublicAccessBlockConfiguration><BlockPublicAcls>false</BlockPublicAcls><IgnorePublicAcls>false</IgnorePublicAcls><BlockPublicPolicy>false</BlockPublicPolicy>` +
			`<RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>`,
		"RestoreObject": `<RestoreRequest><Days>1</Days><GlacierJobParameters><Tier>Standard</Tier></GlacierJobParameters></RestoreRequest>`,
	}
}

const (
	grantDocument = `<AccessControlPolicy><Owner><ID>alice-id</ID></Owner><AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">` +
		`<ID>alice-id</ID></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`
	tagDocument = `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`
)

// faults is a harness with one resource of every kind, to which an operation's requests are sent.
type faults struct {
	*harness
	upload string
	op     input
	doc    string // valid
}

func newFaults(t *testing.T, op input) *faults {
	h := newHarness(t, func(c *Config) { c.ObjectOwnership = objects.ObjectWriter })
	h.fake.targets = []string{"q"}
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Bucket-Object-Lock-Enabled", "true"), 200, "")
	h.want(h.do("PUT", "/empty", nil), 200, "")
	h.want(h.do("PUT", "/bucket/k", []byte("bytes")), 200, "")
	h.want(h.do("PUT", "/bucket/cold", []byte("bytes"), "X-Amz-Storage-Class", "GLACIER"), 200, "")
	f := &faults{harness: h, op: op, upload: h.upload("/bucket/up")}
	etag := h.do("PUT", "/bucket/up?partNumber=1&uploadId="+f.upload, []byte("bytes")).Header.Get("ETag")
	f.doc = strings.Replace(validDocuments()[op.name], "{etag}", strings.Trim(etag, `"`), 1)
	// Settings that are read or deleted must be written first.
	noun := strings.TrimPrefix(strings.TrimPrefix(op.name, "Get"), "Delete")
	for _, put := range modelInputs(t) {
		if doc := validDocuments()[put.name]; doc != "" && noun != op.name && (put.name == "Put"+noun || put.name == "Put"+noun+"Configuration") && noun != "Object" {
			before := &faults{harness: h, op: put, doc: doc}
			method, target, headers := before.valid()
			h.want(h.do(method, target, []byte(doc), headers...), before.fine(), "")
		}
	}
	return f
}

// fine returns the status of a request without faults.
func (f *faults) fine() int {
	switch {
	case f.op.name == "RestoreObject":
		return 202
	case f.op.name == "GetBucketPolicyStatus":
		return 404 // there is no policy
	case f.op.name == "GetObjectAnnotation", regexp.MustCompile(`^(Get|Delete)Bucket(Analytics|Inventory|Metrics)`).MatchString(f.op.name):
		return 404 // none can be stored
	case f.op.method == "DELETE", f.op.name == "PutBucketTagging", f.op.name == "PutBucketPolicy":
		return 204
	}
	return 200
}

// valid returns a request of the operation without faults, except for its body.
func (f *faults) valid() (method, target string, headers []string) {
	key, bucket := "k", "bucket"
	switch f.op.name {
	case "RestoreObject":
		key = "cold"
	case "CreateBucket":
		bucket = "new-bucket"
	case "DeleteBucket":
		bucket = "empty"
	case "CopyObject":
		key = "copy"
	}
	if strings.Contains(f.op.name, "Part") || strings.HasSuffix(f.op.name, "MultipartUpload") {
		key = "up"
	}
	target = strings.NewReplacer("{Bucket}", bucket, "{Key+}", key).Replace(f.op.uri)
	for _, m := range f.op.members {
		if !m.required {
			continue
		}
		value := map[string]string{"uploadId": f.upload, "partNumber": "2", "id": "a", "annotationName": "a", "x-amz-copy-source": "bucket/k", "x-amz-object-attributes": "ETag"}[m.name]
		switch m.where {
		case "query":
			target = with(target, m.name, value)
		case "header":
			headers = append(headers, m.name, value)
		}
	}
	if f.doc != "" {
		headers = append(headers, "Content-Md5", md5Of([]byte(f.doc)))
	}
	return f.op.method, target, headers
}

func with(target, name, value string) string {
	if strings.Contains(target, "?") {
		return target + "&" + name + "=" + value
	}
	return target + "?" + name + "=" + value
}

// state returns the entire state of the store as text.
func (f *faults) state() string {
	f.fake.mu.Lock()
	defer f.fake.mu.Unlock()
	var b strings.Builder
	for _, name := range sortedKeys(f.fake.buckets) {
		bucket := f.fake.buckets[name]
		settings, _ := json.Marshal(bucket.Bucket)
		fmt.Fprintf(&b, "%s %s\n", name, settings)
		for _, key := range sortedKeys(bucket.history) {
			for _, o := range bucket.history[key] {
				attrs, _ := json.Marshal(o.attrs)
				fmt.Fprintf(&b, "%s %s %v %s %s %v\n", key, o.id, o.marker, o.data, attrs, o.restore)
			}
		}
		for _, id := range sortedKeys(bucket.uploads) {
			fmt.Fprintf(&b, "upload %s %d\n", id, len(bucket.uploads[id].parts))
		}
	}
	return b.String()
}

// refused sends a request with a fault. It fails unless the response is a client error that changes nothing, and the
// same error as at AWS, if that is known.
func (f *faults) refused(fault, method, target, doc string, headers ...string) {
	f.t.Helper()
	before := f.state()
	a := f.do(method, target, []byte(doc), headers...)
	code, message, known := strings.Cut(answerOfAWS(f.op.name, fault), ": ")
	got := a.element("Message")
	switch {
	case (a.StatusCode < 400 || a.StatusCode >= 500) && a.StatusCode != 501:
		f.t.Errorf("%s, %s: got %d %s, want a 4xx status or 501", f.op.name, fault, a.StatusCode, a.body)
	case f.state() != before:
		f.t.Errorf("%s, %s: %d %s, and something has changed", f.op.name, fault, a.StatusCode, a.code())
	case method == "HEAD": // whose answers have no body
	case code != "" && a.code() != code, known && message != html.UnescapeString(got):
		f.t.Errorf("%s, %s: %s %q, want %s %q", f.op.name, fault, a.code(), got, code, message)
	}
	if f.state() != before {
		*f = *newFaults(f.t, f.op)
	}
}

// answerOfAWS returns the code, and perhaps the message, that AWS is known to return for a fault; "": unknown. The
// entries for faults that several operations have in common do not name an operation.
func answerOfAWS(operation, fault string) string {
	known := map[string]string{
		"no such bucket":             "NoSuchBucket: The specified bucket does not exist",
		"PATCH":                      "MethodNotAllowed: The specified method is not allowed against this resource.",
		"wrong Content-MD5":          "BadDigest: The Content-MD5 you specified did not match what we received.",
		"malformed Content-MD5":      "InvalidDigest: The Content-MD5 you specified was invalid.",
		"cut off":                    "MalformedXML: The XML you provided was not well-formed or did not validate against our published schema",
		"query encoding-type":        "InvalidArgument: Invalid Encoding Method specified in Request",
		"query max-keys=x":           "InvalidArgument: Provided max-keys not an integer or within integer range",
		"query max-keys=-1":          "InvalidArgument: Argument maxKeys must be an integer between 0 and 2147483647",
		"query partNumber":           "InvalidArgument: Part number must be an integer between 1 and 10000, inclusive",
		"header x-amz-acl":           "InvalidArgument",
		"header x-amz-storage-class": "InvalidStorageClass: The storage class you specified is not valid",

		"header x-amz-metadata-directive":                     "InvalidArgument: Unknown metadata directive.",
		"header x-amz-tagging-directive":                      "InvalidArgument: Unknown tagging directive.",
		"header x-amz-object-lock-legal-hold":                 "InvalidArgument: Legal Hold must be either of 'ON' or 'OFF'",
		"header x-amz-object-ownership":                       "InvalidArgument: Invalid x-amz-object-ownership header: Invalid-Value",
		"header x-amz-server-side-encryption":                 "InvalidArgument: The encryption method specified is not supported",
		"header x-amz-transition-default-minimum-object-size": "InvalidRequest: Invalid TransitionDefaultMinimumObjectSize found: Invalid-Value",

		"PutBucketNotificationConfiguration no body":                  "MissingRequestBodyError: Request Body is empty",
		"PutBucketAcl cut off":                                        "MalformedACLError",
		"PutObjectAcl cut off":                                        "MalformedACLError",
		"PutObjectRetention no body":                                  "MalformedXML",
		"PutObjectLegalHold no body":                                  "MalformedXML",
		"PutBucketCors doc /CORSConfiguration/CORSRule/AllowedMethod": "InvalidRequest: Found unsupported HTTP method in CORS config. Unsupported method is Invalid-Value",
		"PutBucketWebsite doc /WebsiteConfiguration/RoutingRules/RoutingRule/Redirect/Protocol": "InvalidRequest: Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically.",
		"PutObjectLockConfiguration doc /ObjectLockConfiguration/Rule/DefaultRetention/Mode":    "MalformedXML",
		"PutObjectLockConfiguration doc /ObjectLockConfiguration/ObjectLockEnabled":             "MalformedXML",
		"PutObjectRetention doc /Retention/Mode":                                                "MalformedXML",
	}
	kind, _, _ := strings.Cut(fault, "=")
	for _, key := range []string{operation + " " + fault, operation + " " + kind, fault, kind} {
		if answer := known[key]; answer != "" {
			return answer
		}
	}
	return ""
}

// Every supported operation rejects every fault that the service model knows, and accepts the
// request without it.
func TestEveryOperationRejectsInvalidInput(t *testing.T) {
	handled := map[string]bool{}
	for _, op := range operations() {
		handled[op.name] = op.handle != nil && op.variant != "old"
	}
	for _, op := range modelInputs(t) {
		if !handled[op.name] {
			continue
		}
		t.Run(op.name, func(t *testing.T) {
			f := newFaults(t, op)
			f.members()
			f.documents()
			f.whole()
		})
	}
}

// harmless reports whether AWS ignores invalid values of a member.
func harmless(m *member) bool {
	switch m.name {
	case "If-Modified-Since": // as in HTTP
		return true
	case "Expires", "response-expires": // any text, which is repeated
		return true
	case "Content-Length", "x-amz-decoded-content-length": // the HTTP library checks them
		return true
	}
	return false
}

// members sends values that headers and parameters cannot have, and omits the required ones.
func (f *faults) members() {
	method, target, headers := f.valid()
	for i := range f.op.members {
		m := &f.op.members[i]
		if m.where == "doc" || harmless(m) {
			continue
		}
		for _, value := range m.invalid() {
			fault := m.where + " " + m.name + "=" + value
			if m.where == "query" {
				at := target
				if m.required {
					at = strings.Replace(target, m.name+"="+map[string]string{"partNumber": "2"}[m.name], m.name+"="+value, 1)
				} else {
					at = with(target, m.name, value)
				}
				f.refused(fault, method, at, f.doc, headers...)
				continue
			}
			f.refused(fault, method, target, f.doc, append([]string{m.name, value}, headers...)...)
		}
		// Without these, it is a request for another operation.
		if !m.required || m.name == "x-amz-copy-source" || (m.name == "id" || m.name == "annotationName") && method == "GET" || m.name == "uploadId" && method != "PUT" {
			continue
		}
		if m.where == "header" {
			at := slices.Index(headers, m.name)
			f.refused("without "+m.name, method, target, f.doc, slices.Delete(slices.Clone(headers), at, at+2)...)
			continue
		}
		path, query, _ := strings.Cut(target, "?")
		rest := slices.DeleteFunc(strings.Split(query, "&"), func(s string) bool { return strings.HasPrefix(s, m.name+"=") })
		f.refused("without "+m.name, method, path+"?"+strings.Join(rest, "&"), f.doc, headers...)
	}
}

// whole sends requests with faults that concern the entire request, and then one without a fault.
func (f *faults) whole() {
	method, target, headers := f.valid()
	if f.op.name != "ListBuckets" && f.op.name != "CreateBucket" {
		bucket := strings.FieldsFunc(target, func(r rune) bool { return r == '/' || r == '?' })[0]
		f.refused("no such bucket", method, strings.Replace(target, bucket, "nobucket", 1), f.doc, headers...)
		if f.doc != "" {
			f.refused("no such bucket", method, strings.Replace(target, bucket, "nobucket", 1), "<", "Content-Md5", md5Of([]byte("<")))
		}
	}
	f.refused("PATCH", "PATCH", target, "", headers...)
	if f.doc != "" {
		plain := headers[:len(headers)-2]
		f.refused("wrong Content-MD5", method, target, f.doc, append(slices.Clone(plain), "Content-Md5", md5Of([]byte("other")))...)
		f.refused("malformed Content-MD5", method, target, f.doc, append(slices.Clone(plain), "Content-Md5", "x")...)
	}
	f.want(f.do(method, target, []byte(f.doc), headers...), f.fine(), "")
}

// element is an element of a document.
type element struct {
	name     string
	attrs    []xml.Attr
	text     string
	children []*element
}

func parseElement(t *testing.T, doc string) *element {
	d := xml.NewDecoder(strings.NewReader(doc))
	top := &element{}
	for open := []*element{top}; ; {
		last := open[len(open)-1]
		switch token, err := d.RawToken(); token := token.(type) {
		case xml.StartElement:
			e := &element{name: token.Name.Local, attrs: token.Copy().Attr}
			last.children, open = append(last.children, e), append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			last.text += string(token)
		default:
			if err != io.EOF || len(top.children) != 1 {
				t.Fatalf("%v in %s", err, doc)
			}
			return top.children[0]
		}
	}
}

func (e *element) write(b *bytes.Buffer) {
	b.WriteString("<" + e.name)
	for _, a := range e.attrs {
		fmt.Fprintf(b, " %s:%s=%q", a.Name.Space, a.Name.Local, a.Value)
	}
	b.WriteString(">")
	xml.EscapeText(b, []byte(e.text))
	for _, c := range e.children {
		c.write(b)
	}
	b.WriteString("</" + e.name + ">")
}

// documents sends documents with one fault each.
func (f *faults) documents() {
	known := map[string]*member{}
	for i := range f.op.members {
		if m := &f.op.members[i]; m.where == "doc" {
			known[m.name] = m
		}
	}
	if len(known) == 0 || f.doc == "" {
		return
	}
	root := parseElement(f.t, f.doc)
	method, target, headers := f.valid()
	headers = headers[:len(headers)-2]
	send := func(fault, doc string) {
		f.t.Helper()
		if fault == "without /Tagging/TagSet" || fault == "doc /CORSConfiguration/CORSRule/MaxAgeSeconds=-1" {
			return // AWS accepts these
		}
		f.refused(fault, method, target, doc, append(slices.Clone(headers), "Content-Md5", md5Of([]byte(doc)))...)
	}
	text := func() string {
		var b bytes.Buffer
		root.write(&b)
		return b.String()
	}
	send("cut off", f.doc[:len(f.doc)-3])
	send("another root", strings.ReplaceAll(f.doc, root.name+">", "Other>"))
	if f.op.name != "CreateBucket" { // where it is optional
		send("no body", "")
	}
	var walk func(e *element, path string)
	walk = func(e *element, path string) {
		m := known[path]
		if m == nil {
			f.t.Errorf("%s: %s is not in the model", f.op.name, path)
			return
		}
		was := *e
		for _, value := range m.invalid() {
			e.text = value
			send("doc "+path+"="+value, text())
		}
		*e = was
		if m.kind != "struct" {
			return
		}
		e.children = append(slices.Clone(was.children), &element{name: "IfUnknown", text: "x"})
		send("unknown element in "+path, text())
		*e = was
		for i, c := range was.children {
			below := known[path+"/"+c.name]
			if below == nil {
				continue // handled later
			}
			if alone := !slices.ContainsFunc(was.children, func(o *element) bool { return o != c && o.name == c.name }); below.required && alone {
				e.children = slices.Delete(slices.Clone(was.children), i, i+1)
				send("without "+path+"/"+c.name, text())
			}
			if !below.repeats {
				e.children = slices.Insert(slices.Clone(was.children), i, c)
				send("twice "+path+"/"+c.name, text())
			}
			*e = was
		}
		for _, c := range was.children {
			walk(c, path+"/"+c.name)
		}
	}
	walk(root, "/"+root.name)
	f.anyOrder(root, text, method, target, headers)
}

// anyOrder sends the elements of a setting in the reverse order: if that is accepted, it means the same.
func (f *faults) anyOrder(root *element, text func() string, method, target string, headers []string) {
	if method != "PUT" || f.op.name == "CreateBucket" {
		return
	}
	var reverse func(e *element)
	reverse = func(e *element) {
		slices.Reverse(e.children)
		for _, c := range e.children {
			reverse(c)
		}
	}
	reverse(root)
	doc := text()
	if a := f.do(method, target, []byte(doc), append(slices.Clone(headers), "Content-Md5", md5Of([]byte(doc)))...); a.StatusCode >= 400 {
		f.t.Errorf("%s, elements in another order: %s", f.op.name, a.body)
		return
	}
	reversed := f.state()
	f.want(f.do(method, target, []byte(f.doc), append(slices.Clone(headers), "Content-Md5", md5Of([]byte(f.doc)))...), f.fine(), "")
	if f.op.name == "PutBucketLifecycleConfiguration" || f.op.name == "PutBucketReplication" { // whose rules keep their order
		return
	}
	if now := f.state(); now != reversed && !sameButCounters(now, reversed) {
		f.t.Errorf("%s means something else in another order:\n%s\n%s", f.op.name, reversed, now)
	}
}

// sameButCounters compares states that differ in how often a bucket was configured.
func sameButCounters(a, b string) bool {
	cut := func(s string) string {
		for n := range 20 {
			s = strings.ReplaceAll(s, fmt.Sprintf(`"Generation":%d,`, n), "")
		}
		return s
	}
	return cut(a) == cut(b)
}
