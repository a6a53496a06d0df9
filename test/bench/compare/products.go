//go:build linux

package main

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing/fstest"
)

// The names of what cairn is compared with.
const (
	againstMinIO     = "MinIO"
	againstEncrypted = "MinIO with encryption"
	againstPrevious  = "previous cairn"
	againstStandard  = "STANDARD"
)

// product is all that differs between cairn and MinIO. Its methods leave their errors in the client.
type product interface {
	peerName() string
	environment(s *store) []string
	arguments(s *store, node int) []string
	requireAllDrives(c *client)
	// thirdZone returns the directories of the last two of six drives in one process.
	thirdZone() []string
	// addWebhook returns the ARN of a target that sends to the store's webhook.
	addWebhook(c *client) string
	// addUser returns a user with the policies, and the parameters of an AssumeRole that gives a session the same ones.
	addUser(c *client, name string, policies map[string]json.RawMessage) (identity, map[string]string)
}

func productOf(binary string) product {
	if strings.HasPrefix(filepath.Base(binary), "minio") {
		return minio{}
	}
	return cairn{}
}

type cairn struct{}

func (cairn) peerName() string    { return againstPrevious }
func (cairn) thirdZone() []string { return []string{"node0/zone-c"} }

func (cairn) environment(*store) []string {
	return []string{"CAIRN_ROOT_ACCESS_KEY=" + rootAccessKey, "CAIRN_ROOT_SECRET_KEY=" + rootSecretKey, "CAIRN_RESTORE_TIME_MAX=1s"}
}

func (cairn) arguments(s *store, node int) []string {
	line := fmt.Sprintf("server --data-dir node%d --listen %s --admin-listen %s --console-listen %s",
		node, s.address(node, portS3), s.address(node, portAdmin), s.address(node, portConsole))
	nodes, drives := s.layout.nodes, s.layout.drives
	if nodes > 1 {
		var peers []string
		for peer := range nodes {
			peers = append(peers, s.address(peer, portAdmin))
		}
		line += fmt.Sprintf(" --node n%d --machine m%[1]d --zone z%d --drives-per-zone %d", node, node*3/nodes, drives/nodes)
		line += fmt.Sprintf(" --cluster-listen %s --cluster-advertise %[1]s --peers %s", s.address(node, portCluster), strings.Join(peers, ","))
	} else if drives > 1 {
		line += fmt.Sprintf(" --zones 3 --drives-per-zone %d", drives/3)
	}
	if s.tls {
		line += " --tls-cert certs/public.crt --tls-key certs/private.key"
	}
	return strings.Fields(line)
}

// admin runs a command of cairn against the first node, and returns its output. The root's secret key is its input.
func (cairn) admin(s *store, line string) ([]byte, error) {
	cmd := s.command(strings.Fields(line + " --data-dir node0 --admin-listen " + s.address(0, portAdmin))...)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(rootSecretKey), &stderr
	output, err := cmd.Output()
	if err != nil {
		return output, fmt.Errorf("cairn %s: %v: %s", line, err, &stderr)
	}
	return output, nil
}

func (p cairn) requireAllDrives(c *client) {
	type placement struct {
		Scheme         string
		Healthy, Count int
	}
	var status struct {
		Moves      *json.RawMessage
		Groups     []struct{ Voters int }
		Placements []placement `json:"placement_groups"`
	}
	output, err := p.admin(c.store, "status --json")
	if len(output) == 0 { // warnings also make the command fail
		c.check(err)
	}
	c.check(json.Unmarshal(output, &status))
	for _, group := range status.Groups {
		c.require(group.Voters == 5, "a group lacks voters")
	}
	coded := slices.ContainsFunc(status.Placements, func(p placement) bool { return p.Scheme == "3+3" && p.Healthy == p.Count })
	c.require(coded && status.Moves == nil, "data is still moving")
}

func (p cairn) addWebhook(c *client) string {
	_, err := p.admin(c.store, "events target add hook webhook --set url=http://"+c.store.address(0, portWebhook))
	c.check(err)
	return "arn:aws:sqs:us-east-1:000000000000:hook"
}

func (cairn) addUser(c *client, name string, policies map[string]json.RawMessage) (identity, map[string]string) {
	iam := func(action string, parameters map[string]string) { c.call(identity{}, "iam", action, parameters) }
	iam("CreateUser", map[string]string{"UserName": name})
	trust := policy(`{"Effect":"Allow","Principal":{"AWS":"` + c.element("Arn") + `"},"Action":"sts:AssumeRole"}`)
	iam("CreateRole", map[string]string{"RoleName": name, "AssumeRolePolicyDocument": trust})
	role := map[string]string{"RoleSessionName": "bench", "RoleArn": c.element("Arn")}
	for _, policyName := range slices.Sorted(maps.Keys(policies)) {
		iam("CreatePolicy", map[string]string{"PolicyName": policyName, "PolicyDocument": string(policies[policyName])})
		arn := c.element("Arn")
		iam("AttachUserPolicy", map[string]string{"UserName": name, "PolicyArn": arn})
		iam("AttachRolePolicy", map[string]string{"RoleName": name, "PolicyArn": arn})
	}
	iam("CreateAccessKey", map[string]string{"UserName": name})
	return identity{accessKey: c.element("AccessKeyId"), secretKey: c.element("SecretAccessKey")}, role
}

type minio struct{}

func (minio) peerName() string          { return againstMinIO }
func (minio) thirdZone() []string       { return []string{"drive4", "drive5"} }
func (minio) addWebhook(*client) string { return "arn:minio:sqs::hook:webhook" }

func (minio) environment(s *store) []string {
	return []string{
		"MINIO_ROOT_USER=" + rootAccessKey,
		"MINIO_ROOT_PASSWORD=" + rootSecretKey,
		"MINIO_UPDATE=off",
		"MINIO_ROOTDRIVE_THRESHOLD_SIZE=1MB", // otherwise, it rejects drives on the root file system
		"MINIO_SCANNER_SPEED=slowest",        // otherwise, its scanner would take the cores from the runs of both servers
		"MINIO_KMS_SECRET_KEY=key:" + toBase64(s.content.pattern[:32]),
		"MINIO_NOTIFY_WEBHOOK_ENABLE_hook=on",
		"MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook=http://" + s.address(0, portWebhook),
	}
}

func (minio) arguments(s *store, node int) []string {
	arguments := []string{
		"server", "--quiet", "--certs-dir", "certs", "--address", s.address(node, portS3), "--console-address", s.address(node, portConsole),
	}
	scheme := "http://"
	if s.tls {
		scheme = "https://"
	}
	for i := range s.layout.drives {
		drive := fmt.Sprint(s.dir, "/drive", i)
		if s.layout.nodes > 1 {
			drive = scheme + s.address(i*s.layout.nodes/s.layout.drives, portS3) + drive
		}
		arguments = append(arguments, drive)
	}
	return arguments
}

func (minio) requireAllDrives(c *client) {
	for range c.store.endpoints {
		info := c.do(request{method: "GET", path: "/minio/admin/v3/info"})
		c.require(strings.Contains(info.text, `"onlineDisks":6`), "drives are offline")
	}
}

// addUser imports the user, because MinIO's request to create one needs an encrypted body.
func (minio) addUser(c *client, name string, policies map[string]json.RawMessage) (identity, map[string]string) {
	user := identity{accessKey: name, secretKey: name + "-secret"}
	documents, err := json.Marshal(policies)
	c.check(err)
	attached := strings.Join(slices.Sorted(maps.Keys(policies)), ",")
	var archive bytes.Buffer
	writer := zip.NewWriter(&archive)
	c.check(writer.AddFS(fstest.MapFS{
		"iam-assets/policies.json":      {Data: documents},
		"iam-assets/users.json":         {Data: fmt.Appendf(nil, `{%q:{"secretKey":%q,"status":"enabled"}}`, name, user.secretKey)},
		"iam-assets/user_mappings.json": {Data: fmt.Appendf(nil, `{%q:{"version":1,"policy":%q}}`, name, attached)},
	}))
	c.check(writer.Close())
	c.do(request{method: "PUT", path: "/minio/admin/v3/import-iam", document: archive.String()})
	return user, nil
}
