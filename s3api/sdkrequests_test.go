package s3api

import (
	"encoding/json"
	goflag "flag"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var sdkVersion = goflag.String("sdk.version", "", "version of the S3 SDK whose requests are classified, such as latest; default: the one in go.mod")

// sdkRequest is a request with every member of an operation's input, from the SDK's own tests.
type sdkRequest struct {
	operation, method, path string
	members                 map[string]string // values by "header", "?parameter" or "/path/of/an/element"
	root                    string
}

// sdkRequests reads the snapshots in the SDK's module. They are no public interface, so it fails if they are missing.
func sdkRequests(t *testing.T) (requests []sdkRequest) {
	name := strings.TrimSuffix("github.com/aws/aws-sdk-go-v2/service/s3@"+*sdkVersion, "@")
	download := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", name)
	download.Stderr = t.Output()
	if *sdkVersion != "" {
		download.Dir = t.TempDir() // so that go.sum stays unchanged
	}
	out, err := download.Output()
	var module struct{ Dir, Version string }
	if err != nil || json.Unmarshal(out, &module) != nil {
		t.Fatalf("cannot find %s: %v %s", name, err, out)
	}
	files, _ := filepath.Glob(filepath.Join(module.Dir, "request_snapshot", "*.request.snap"))
	members := 0
	for _, file := range files {
		r := readSnapshot(t, file)
		requests, members = append(requests, r), members+len(r.members)
	}
	t.Logf("SDK %s: %d operations with %d members", module.Version, len(requests), members)
	if len(requests) < 114 || members < 1000 {
		t.Fatalf("want at least 114 operations with 1000 members: check the place and format of the snapshots in %s", module.Dir)
	}
	// The SDK has no snapshots of event streams.
	requests = append(requests, sdkRequest{operation: "SelectObjectContent", method: "POST", path: "/bucket/k?select"})
	sources, _ := filepath.Glob(filepath.Join(module.Dir, "api_op_*.go"))
	for _, file := range sources {
		name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(file), "api_op_"), ".go")
		if !strings.HasSuffix(name, "_test") && !slices.ContainsFunc(requests, func(r sdkRequest) bool { return r.operation == name }) {
			t.Errorf("the operation %s has no snapshot: add its request here", name)
		}
	}
	return requests
}

func readSnapshot(t *testing.T, file string) sdkRequest {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	line, rest, _ := strings.Cut(string(text), "\n")
	headers, body, _ := strings.Cut(rest, "\n\n")
	method, target, _ := strings.Cut(line, " ")
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	r := sdkRequest{operation: strings.TrimSuffix(filepath.Base(file), ".request.snap"), method: method, path: "/bucket", members: map[string]string{}}
	switch {
	case u.Path != "/":
		r.path = strings.Replace(u.Path, "__Key__", "bucket/k", 1)
	case strings.HasSuffix(r.operation, "Buckets"):
		r.path = "/"
	}
	for name, values := range u.Query() {
		r.members["?"+name] = values[0]
	}
	for header := range strings.SplitSeq(headers, "\n") {
		if name, value, ok := strings.Cut(header, ": "); ok {
			r.members[strings.ToLower(name)] = value
		}
	}
	if strings.HasPrefix(body, "<") {
		root := parseElement(t, body)
		r.root = root.name
		r.addLeaves("", root)
	}
	return r
}

func (r *sdkRequest) addLeaves(at string, e *element) {
	if len(e.children) == 0 {
		r.members[at] = e.text
	}
	for _, child := range e.children {
		r.addLeaves(at+"/"+child.name, child)
	}
}

// send sends the members that select the operation, and one other unless member is "".
func (r *sdkRequest) send(h *harness, member string) answer {
	selecting := []string{"?x-id", "?id", "?list-type", "?annotationName", "?uploadId", "x-amz-copy-source"}
	target, doc, headers := r.path, "", []string(nil)
	for name, value := range r.members {
		switch {
		case name == "?uploadId":
			target = with(target, "uploadId", h.upload(r.path))
		case name[0] == '/', name != member && value != "" && !slices.Contains(selecting, name):
		case name[0] == '?':
			target = with(target, name[1:], url.QueryEscape(value))
		default:
			headers = append(headers, name, strings.Replace(value, "__CopySource__", "bucket/mp", 1))
		}
	}
	if strings.HasPrefix(member, "/") {
		doc = r.members[member]
		for _, name := range slices.Backward(strings.Split(r.root+member, "/")) {
			doc = "<" + name + ">" + doc + "</" + name + ">"
		}
	}
	a, _ := h.ask(r.method+" "+target, doc, headers...)
	return a
}

// sdkStates reads testdata/sdk.txt, and returns the states by "operation" and by "operation member".
func sdkStates(t *testing.T) map[string]string {
	text, err := os.ReadFile("testdata/sdk.txt")
	if err != nil {
		t.Fatal(err)
	}
	states := map[string]string{}
	for _, block := range strings.Split(string(text), "\n\n")[1:] {
		head, rest, _ := strings.Cut(block, "\n")
		state, reason, _ := strings.Cut(head, ": ")
		if state != "implemented" && (reason == "" || state != "ignored" && state != "rejected") {
			t.Fatalf("got %q, want implemented, or ignored or rejected with a reason", head)
		}
		for entry := range strings.SplitSeq(rest, ";") {
			operations, members, hasMembers := strings.Cut(entry, ":")
			for operation := range strings.FieldsSeq(operations) {
				if !hasMembers {
					states[operation] = state
				}
				for member := range strings.FieldsSeq(members) {
					states[operation+" "+member] = state
				}
			}
		}
	}
	return states
}

// stateOf returns the state of a member, and the name that a rejection must contain.
func stateOf(states map[string]string, operation, member string) (state, name string) {
	for parent := path.Dir(member); len(parent) > 1; parent = path.Dir(parent) {
		if states[operation+" "+parent] == "rejected" {
			member = parent
		}
	}
	if states[operation+" "+member] == "" {
		operation = "*"
	}
	return states[operation+" "+member], strings.TrimPrefix(path.Base(member), "?")
}

// Everything that the SDK can send has a state in testdata/sdk.txt, and the server treats it accordingly. The values
// are placeholders, so this shows that an implemented member is recognized. The tests of its feature show its effect.
func TestSDKRequestsAreClassified(t *testing.T) {
	states := sdkStates(t)
	for _, r := range sdkRequests(t) {
		t.Run(r.operation, func(t *testing.T) {
			h := valuesHarness(t)
			plain := r.send(h, "")
			switch state := states[r.operation]; {
			case state == "":
				t.Fatal("the operation is new: classify it in testdata/sdk.txt")
			case (state == "rejected") != (plain.StatusCode == 501), state == "rejected" && !strings.Contains(plain.element("Message"), r.operation):
				t.Fatalf("got %d %s, want the operation to be %s", plain.StatusCode, plain.body, state)
			case state == "rejected":
				return
			}
			for _, member := range slices.Sorted(maps.Keys(r.members)) {
				if member[0] == '?' && h.handler.routes.subs[member[1:]] {
					continue // it names the operation
				}
				state, name := stateOf(states, r.operation, member)
				before := h.ignoredCount()
				a := r.send(h, member)
				message := a.element("Message")
				switch {
				case state == "":
					t.Errorf("%s is new: classify it in testdata/sdk.txt", member)
				case (state == "rejected") != (a.StatusCode == 501), strings.Contains(message, "does not know the element"),
					state == "rejected" && !strings.Contains(message, name),
					state == "ignored" && member[0] != '/' && a.StatusCode != plain.StatusCode:
					t.Errorf("%s: got %d %s, want it to be %s", member, a.StatusCode, message, state)
				case state == "implemented" && h.ignoredCount() > before:
					t.Errorf("%s is ignored, want it to be implemented", member)
				}
				// This also proves that the parser has reached the element.
				if member[0] == '/' && state != "rejected" && path.Dir(member) != "/Part" {
					if a := r.send(h, path.Join(path.Dir(member), "Invented")); !strings.Contains(a.element("Message"), "Invented") {
						t.Errorf("an unknown element instead of %s: got %d %s, want a rejection with its name", member, a.StatusCode, a.body)
					}
				}
			}
		})
	}
}
