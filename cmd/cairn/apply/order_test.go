package apply

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

const testObjects = "abcdefgh"

// permissions returns a function that generates files. Each changes some parts of the one before.
func permissions(rnd *rand.Rand) func() string {
	some := func(all ...string) []any {
		return sortedList(slices.DeleteFunc(all, func(string) bool { return rnd.IntN(2) == 0 }))
	}
	doc := func(more object) object {
		var statements []any
		for _, effect := range [][]string{{"Allow"}, {"Allow"}, {"Allow", "Allow"}, {"Deny"}, {"Allow", "Deny"}}[rnd.IntN(5)] {
			s := more.with(object{"Effect": effect, "Action": "s3:GetObject"})
			for range map[string]int{"Allow": 4, "Deny": 2}[effect] {
				s["Resource"] = append(asList(s["Resource"]), fmt.Sprintf("arn:aws:s3:::data/%c", testObjects[rnd.IntN(len(testObjects))]))
			}
			if key := []string{"aws:PrincipalTag/t", "aws:ResourceTag/t", "", "", ""}[rnd.IntN(5)]; key != "" {
				s["Condition"] = object{"StringEquals": object{key: "0"}}
			}
			statements = append(statements, s)
		}
		return object{"Version": "2012-10-17", "Statement": statements}
	}
	oneOf := func(values ...any) any { return values[rnd.IntN(len(values))] }
	user, group, bucket, p, q := object{}, object{}, object{}, object{}, object{}
	return func() string {
		rarity := 1 + rnd.IntN(5)
		change := func(o, to object) {
			for _, key := range to.keys() {
				if !o.has(key) || rnd.IntN(rarity) == 0 {
					o[key] = to[key]
				}
			}
		}
		for _, o := range []object{user, group} {
			change(o, object{"policies": some("p", "q"), "inlinePolicies": oneOf(object{}, object{"x": doc(nil)}, object{"y": doc(nil)})})
		}
		change(user, object{"groups": some("g"), "boundary": oneOf("none", "none", "p", "q"), "tags": object{"t": oneOf("0", "1")},
			"keys": object{asText(oneOf("one", "one", "two")): object{"secret": object{"env": "SECRET"}}}})
		change(bucket, object{"policy": oneOf("none", doc(object{"Principal": "*"})), "tags": object{"t": oneOf("0", "1")},
			"abac": oneOf("Enabled", "Disabled"), "publicAccessBlock": oneOf("none", object{"RestrictPublicBuckets": true})})
		change(p, object{"document": doc(nil)})
		change(q, object{"document": doc(nil)})
		return compactJSON(object{"buckets": object{"data": bucket}, "policies": object{"p": p, "q": q}, "groups": object{"g": group}, "users": object{"u": user}})
	}
}

func TestNoInterruptionAllowsWhatIsDeniedBeforeAndAfter(t *testing.T) {
	tier.Integration(t)
	s, rnd := startStore(t), rand.New(rand.NewPCG(uint64(seed.Of(t)), 0))
	s.apply("buckets: {data: {}}")
	for _, key := range testObjects {
		s.allowed("PUT", "data", string(key))
	}
	probe := func() map[string]bool {
		allowed := map[string]bool{}
		user, _ := admin.GetUser.Call(t.Context(), s.Admin, "u") // unknown keys would be throttled as guesses
		for _, k := range append(user.Keys, admin.UserKeyState{}) {
			caller := k.AccessKey
			for _, key := range testObjects {
				if s.as(caller, testSecret).allowed("HEAD", "data", string(key)) {
					allowed[fmt.Sprintf("%q reads %c", caller, key)] = true
				}
			}
		}
		return allowed
	}
	next, old, seen := permissions(rnd), "", 0
	for range 80 {
		file, before, during := next(), probe(), map[string]bool{}
		for _, killed := range []bool{true, false} {
			p := s.plan(file)
			if killed {
				p.steps = p.steps[:rnd.IntN(len(p.steps)+1)]
			}
			p.store.Progress = func(string) { maps.Copy(during, probe()) }
			testkit.Must(t, p.Run(t.Context()))
		}
		s.wantUnchanged(file)
		after := probe()
		for request := range during {
			if seen++; !before[request] && !after[request] {
				t.Fatalf("%s only on the way from\n%s\nto\n%s", request, old, file)
			}
		}
		old = file
	}
	if seen == 0 {
		t.Error("no request was ever allowed")
	}
}

func TestOnlyTheInterruptedFileOrItsIDEndsALockout(t *testing.T) {
	s := startStore(t)
	const file = `buckets: {data: {}}
users: {u: {policies: [ReadOnlyAccess], keys: {ukey: {secret: {env: SECRET}}}, inlinePolicies: {
  %s: {Statement: {Effect: Deny, Action: "*", Resource: "arn:aws:s3:::data/a"}},
  %s: {Statement: {Effect: Deny, Action: "*", Resource: "arn:aws:s3:::data/b"}}}}}`
	old, swapped, user := fmt.Sprintf(file, "p", "q"), fmt.Sprintf(file, "q", "p"), s.as("ukey", testSecret)
	s.apply(old)
	id := s.plan(swapped).file.runID()
	for _, finish := range []string{"unlock: [" + id + "]\n" + old, "name: added\n" + swapped} {
		p := s.plan(swapped)
		p.steps = p.steps[:2]
		testkit.Must(t, p.Run(t.Context()))
		s.apply("name: other\nbuckets: {data: {}}")
		if warnings := s.plan("name: other\nbuckets: {data: {}}").Warnings; len(warnings) != 1 || user.allowed("GET", "data", "") {
			t.Errorf("an unrelated file gives the warnings %q, want one, and a user that stays locked out", warnings)
		}
		s.wantRejected(old, "unlock: ["+id+"]")
		if s.apply(finish); !user.allowed("GET", "data", "") {
			t.Errorf("want the lockout to end with\n%s", finish)
		}
	}
}

func TestInterruptionReportsALockout(t *testing.T) {
	s := startStore(t)
	const file = `users: {u: {inlinePolicies: {
  %s: {Statement: {Effect: Deny, Action: "*", Resource: "arn:aws:s3:::data/a"}},
  %s: {Statement: {Effect: Deny, Action: "*", Resource: "arn:aws:s3:::data/b"}}}}, %s}`
	s.apply(fmt.Sprintf(file, "p", "q", ""))
	swapped := fmt.Sprintf(file, "q", "p", "v: {policies: [ReadOnlyAccess]}")
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	// The requests create v, lock u, exchange two policies, unlock u, and attach the policy of v.
	for i, want := range []bool{false, true, true, true, true, false} {
		p := s.plan(swapped)
		if err := p.Run(stopped); strings.Contains(fmt.Sprint(err), "stay locked out") != want {
			t.Errorf("request %d: got %v, want a lockout: %t", i, err, want)
		}
		p.steps = p.steps[:1]
		testkit.Must(t, p.Run(t.Context()))
	}
}

func TestExchangedAllowStatementsLockNoUserOut(t *testing.T) {
	s := startStore(t)
	const file = `users: {u: {inlinePolicies: {x: &p {Statement: {Effect: Allow, Action: %q, Resource: "*"}}, y: *p}}}`
	s.apply(fmt.Sprintf(file, "s3:GetObject"))
	if p := s.plan(fmt.Sprintf(file, "s3:Get*")); len(p.steps) != 2 {
		t.Errorf("the plan is %s, want two steps", compactJSON(p.Changes))
	}
}

// checkEachStep applies a file, and calls check before the run and after each step.
func (s testStore) checkEachStep(file string, check func()) {
	check()
	s.Progress = func(text string) {
		if strings.HasPrefix(text, "changing") {
			check()
		}
	}
	s.apply(file)
}

func TestCopyNeverCombinesOldAndNewPermissions(t *testing.T) {
	const user = "users: {u: {keys: {ukey: {secret: {env: SECRET}}}, "
	for name, layout := range map[string]string{
		"inline":  user + "inlinePolicies: {a: {Statement: {%s}}, b: {Statement: {%s}}}}}",
		"managed": user + "policies: [a, b]}}\npolicies: {a: {document: {Statement: {%s}}}, b: {document: {Statement: {%s}}}}",
		"buckets": user + `groups: []}}
buckets: {dst: {policy: {Statement: {Principal: "*", %s}}}, src: {policy: {Statement: {Principal: "*", %s}}}}`,
	} {
		t.Run(name, func(t *testing.T) {
			s := startStore(t)
			file := func(key int) string {
				return fmt.Sprintf(layout, fmt.Sprintf(`Effect: Allow, Action: "s3:PutObject", Resource: "arn:aws:s3:::dst/%d"`, key),
					fmt.Sprintf(`Effect: Allow, Action: "s3:GetObject", Resource: ["arn:aws:s3:::src/%d", "arn:aws:s3:::src/stays"]`, key))
			}
			s.apply("buckets: {src: {}, dst: {}}")
			s.allowed("PUT", "src", "stays")
			s.apply(file(0))
			u := s.as("ukey", testSecret)
			for key := range 4 { // enough to exceed the versions of a managed policy
				s.allowed("PUT", "src", fmt.Sprint(key))
				s.checkEachStep(file(key+1), func() {
					_, _, err := u.send(t.Context(), &client.Request{Method: "PUT", Bucket: "dst", Key: fmt.Sprint(key + 1),
						Header: header{"X-Amz-Copy-Source": {fmt.Sprint("src/", key)}}})
					if stays := u.allowed("HEAD", "src", "stays"); !client.HasStatus(err, 403) || !stays {
						t.Errorf("the copy returns %v, want 403; the unchanged permission works: %t", err, stays)
					}
				})
			}
		})
	}
}

func TestUserNeverReachesTheOldStateOfARole(t *testing.T) {
	const file = `users: {u: {inlinePolicies: {p: {Statement: [{Effect: Allow, Action: "sts:AssumeRole", Resource: "arn:aws:iam::ACCOUNT:role/%[1]s"}%[3]s]}}}}
roles: {new: {maxSessionSeconds: %[2]d, inlinePolicies: {p: {Statement: [{Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::%[1]s"}%[3]s]}},
  trustPolicy: {Statement: {Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "ACCOUNT"}, Condition: {StringEquals: {"sts:ExternalId": %[1]s}}}}}}`
	for _, deny := range []string{"", `, {Effect: Deny, Action: "iam:*", Resource: "*"}`} {
		s := startStore(t)
		s.apply(fmt.Sprintf(file, "old", 43200, ""))
		s.checkEachStep(fmt.Sprintf(file, "new", 3600, deny), func() {
			have, err := s.read(t.Context(), nil)
			testkit.Must(t, err)
			role := have.child("roles").child("new")
			if role.has(lockedField) {
				delete(role, "inlinePolicies")
			}
			if strings.Contains(compactJSON(have["users"]), "role/new") && (strings.Contains(compactJSON(role), `old"`) || role["maxSessionSeconds"] != "3600") {
				t.Errorf("the user can assume the role %s", compactJSON(role))
			}
		})
	}
}

func TestNameOfTheFileIsOrderedLikeAnyTag(t *testing.T) {
	s := startStore(t)
	s.apply(`name: dev
buckets: {secret: {}}
users: {u: {keys: {ukey: {secret: {env: SECRET}}}, inlinePolicies: {p: {Version: "2012-10-17",
  Statement: {Effect: Allow, Action: "s3:ListBucket", Resource: "arn:aws:s3:::${aws:PrincipalTag/cairn:apply}"}}}}}`)
	s.checkEachStep("name: secret\nusers: {u: {inlinePolicies: {}}}", func() {
		if s.as("ukey", testSecret).allowed("GET", "secret", "") {
			t.Error("the old policy applies with the new tag")
		}
	})
}

func TestDeletedPrincipalsStopNoRun(t *testing.T) {
	s, empty := startStore(t), startStore(t)
	const file = `users: {%s: {}}
roles: {r: {trustPolicy: {Statement: {Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: &u "arn:aws:iam::ACCOUNT:user/%[1]s"}}}}}
buckets:
  one: {policy: {Statement: {Effect: Deny, Action: "s3:PutObject", Resource: "arn:aws:s3:::one/*", Principal: {AWS: *u}}}}
  two: {policy: {Statement: {Effect: Deny, Action: "s3:PutObject", Resource: "arn:aws:s3:::two/*", Principal: {AWS: ["ACCOUNT", *u]}}}}
  not: {policy: {Statement: {Effect: Deny, Action: "s3:PutObject", Resource: "arn:aws:s3:::not/*", NotPrincipal: {AWS: *u}}}}`
	s.apply(fmt.Sprintf(file, "gone"))
	_, err := s.iam(t.Context(), "DeleteUser", "UserName", "gone")
	testkit.Must(t, err)
	empty.apply(s.export().YAML())
	s.checkEachStep(fmt.Sprintf(file, "next"), func() {
		for _, store := range []testStore{s, empty} {
			if !store.allowed("PUT", "one", "k") || store.allowed("PUT", "two", "k") || store.allowed("PUT", "not", "k") {
				t.Errorf("a policy has changed its meaning:\n%s", store.export().YAML())
			}
		}
	})
	s.wantRejected(strings.Replace(fmt.Sprintf(file, "u"), "arn:aws:iam::ACCOUNT:user/u", "AIDA"+strings.Repeat("A", 17), 1), "a deleted one")
}

// Only old permissions reach a new bucket before its Deny does, wherever the run is interrupted.
func TestNewBucketHasItsDenyBeforeAnyGrant(t *testing.T) {
	tier.CI(t)
	const (
		key  = "keys: {%[1]s: {secret: {env: SECRET}}}"
		deny = `{Effect: Deny, Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::%[1]s/*"}`
		user = "users: {%[1]s: {" + key + `, inlinePolicies: {p: {Statement: {Effect: Allow, Action: "s3:*", Resource: "arn:aws:s3:::%[2]s/*"}}}}}`
	)
	s, runs := startStore(t), 0
	for _, old := range []string{"users: {other-%[1]s: {}}", "users: {%[1]s: {" + key + "}}", strings.Replace(user, "%[2]s", "old", 1)} {
		for _, statements := range []string{deny, deny + ", " + strings.Replace(deny, "Deny", "Allow", 1)} {
			for done, steps := 0, 1; done < steps; done++ {
				runs++
				name := fmt.Sprint("name", runs)
				s.apply(fmt.Sprintf("name: old-%[1]s\n"+old, name))
				file := fmt.Sprintf("name: old-%[1]s\n"+user+"\nbuckets: {%[1]s: {policy: {Statement: ["+statements+"]}}}", name, name)
				p := s.plan(file)
				steps, p.steps = len(p.steps), p.steps[:done]
				testkit.Must(t, p.Run(t.Context()))
				s.checkEachStep(file, func() {
					if u, _ := admin.GetUser.Call(t.Context(), s.Admin, name); len(u.Keys) == 0 {
						return // unknown keys would be throttled as guesses
					}
					_, _, err := s.as(name, testSecret).send(t.Context(), &client.Request{Method: "PUT", Bucket: name, Key: "k"})
					if !client.HasStatus(err, 403) && !client.HasStatus(err, 404) {
						t.Errorf("after an interruption at step %d, the upload returns %v, want 403 or 404:\n%s", done, err, file)
					}
				})
			}
		}
	}
}

func TestPlanWarnsOfTagsThatChangeOneAfterTheOther(t *testing.T) {
	s := startStore(t)
	const file = "buckets: {src: {abac: Enabled, tags: {t: %s}}, dst: {abac: %s, tags: {t: %s}}}"
	s.apply(fmt.Sprintf(file, "old", "Enabled", "old"))
	for text, want := range map[string]int{
		fmt.Sprintf(file, "new", "Enabled", "old"):  0,
		fmt.Sprintf(file, "new", "Enabled", "new"):  1,
		fmt.Sprintf(file, "new", "Disabled", "old"): 1,
	} {
		if got := s.plan(text).Warnings; len(got) != want {
			t.Errorf("%s gives the warnings %q, want %d", text, got, want)
		}
	}
}
