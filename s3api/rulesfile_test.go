package s3api

import (
	"strings"
	"testing"
	"unicode/utf16"

	"google.golang.org/protobuf/proto"
)

// TestLifecycleRulesOfFiles checks that JSON has the same meaning as XML, and is rejected for the same reasons.
func TestLifecycleRulesOfFiles(t *testing.T) {
	same := []struct{ json, xml string }{
		{`{"Rules":[{"ID":"a<&","Status":"Enabled","Filter":{"Prefix":"p/"},"Expiration":{"Days":3}}]}`,
			`<LifecycleConfiguration><Rule><ID>a&lt;&amp;</ID><Status>Enabled</Status><Filter><Prefix>p/</Prefix></Filter><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>`},
		{` {"Rules": [{"ID":"x","Status":"Disabled","Filter":{"And":{"Prefix":"q","Tags":[{"Key":"k","Value":"v"},{"Key":"l","Value":""}],"ObjectSizeGreaterThan":5}},
			"Transitions":[{"Days":30,"StorageClass":"STANDARD_IA"},{"Days":90,"StorageClass":"GLACIER"}],
			"NoncurrentVersionTransitions":[{"NoncurrentDays":40,"StorageClass":"GLACIER_IR"}],
			"NoncurrentVersionExpiration":{"NoncurrentDays":100,"NewerNoncurrentVersions":2}},
			{"ID":"y","Status":"Enabled","Filter":{},"Expiration":{"ExpiredObjectDeleteMarker":true},"AbortIncompleteMultipartUpload":{"DaysAfterInitiation":7}},
			{"ID":"z","Status":"Enabled","Filter":{"Prefix":""},"Expiration":{"Date":"2030-01-01T00:00:00.000Z"}}]} `,
			`<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule><ID>x</ID><Status>Disabled</Status><Filter><And><Prefix>q</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><Tag><Key>l</Key><Value></Value></Tag><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And></Filter>
			<Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition><Transition><Days>90</Days><StorageClass>GLACIER</StorageClass></Transition>
			<NoncurrentVersionTransition><NoncurrentDays>40</NoncurrentDays><StorageClass>GLACIER_IR</StorageClass></NoncurrentVersionTransition>
			<NoncurrentVersionExpiration><NoncurrentDays>100</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>
			<Rule><ID>y</ID><Status>Enabled</Status><Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration><AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>
			<Rule><ID>z</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter><Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>`},
	}
	for _, c := range same {
		a, err := LifecycleRules([]byte(c.json), "varies_by_storage_class")
		if err != nil {
			t.Fatal(err)
		}
		b, err := LifecycleRules([]byte(c.xml), "varies_by_storage_class")
		if err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(a, b) || !a.VariesByStorageClass {
			t.Errorf("%v\nis not\n%v", a, b)
		}
	}
	for _, c := range []struct{ doc, want string }{
		{``, "MalformedXML"}, {`{`, "not a lifecycle configuration"}, {`{}`, "At least one lifecycle rule"}, {`{"Rules":[]}`, "At least one lifecycle rule"}, {`{"Rules":{}}`, "cannot have"},
		{`{"Rules":[[{}]]}`, "cannot have"}, {`{"Rules":[{"ID":["a"]}]}`, "cannot have"}, {`{"Rules":[{"ID":null}]}`, "cannot have"}, {`{"Rules":["a"]}`, "cannot have"},
		{`{"Rules":[{"Statuss":"Enabled"}]}`, "Statuss"}, {`{"Rules":[{"a b":1}]}`, "unknown member"}, {`{"Rules":[{"</Rule>":1}]}`, "unknown member"}, {`{"":1}`, "unknown member"}, {`{"Rules":[{"":1}]}`, "without a name"},
		{`{"Rules":[]}{"Rules":[]}`, "after top-level value"}, {`[{}] []`, "after top-level value"}, {`{"Rules":[` + strings.Repeat(`{"a":`, 50) + "1" + strings.Repeat("}", 50) + `]}`, "too deep"},
		{`{"LifecycleConfiguration":[]}`, "cannot have"}, {`{"LifecycleConfiguration":{"Rules":[],"Rool":[]}}`, "Rool"}, {`{"TransitionDefaultMinimumObjectSize":1}`, "not a lifecycle configuration"},
		{"RULES\tx\tEnabled\n", "--output json"}, {"<LifecycleConfiguration>\xfc", "not UTF-8"},
		{`{"Rules":[{"Status":"Enabled","Filter":{},"Expiration":{"Days":0}}]}`, "must be a positive integer"},
		{`{"Rules":[{"Status":"Enabled","Filter":{},"Expiration":{"Days":1.5}}]}`, "Days"},
		{`{"Rules":[{"Status":"Enabled","Filter":{},"Transitions":[{"Days":-1,"StorageClass":"STANDARD_IA"}]}]}`, "must be nonnegative"},
		{`<LifecycleConfiguration/>`, "At least one lifecycle rule"}, {`<Other/>`, "MalformedXML"},
	} {
		if _, err := LifecycleRules([]byte(c.doc), ""); err == nil || !strings.Contains(err.Error(), c.want) || strings.HasPrefix(c.doc, "{") && strings.Contains(err.Error(), "XML") {
			t.Errorf("%.80s: %v, want %q", c.doc, err, c.want)
		}
	}
	if _, err := LifecycleRules([]byte(same[0].xml), "small"); err == nil || !strings.Contains(err.Error(), "TransitionDefaultMinimumObjectSize") {
		t.Error(err)
	}
}

// TestLifecycleRulesInEveryForm checks the same rules in the formats of S3, aws-cli, SDKs and editors.
func TestLifecycleRulesInEveryForm(t *testing.T) {
	const (
		jsonRule = `{"Expiration":{"Date":"2030-01-01T00:00:00+00:00"},"ID":"a","Filter":{"And":{"Prefix":"p/","Tags":[{"Key":"k","Value":"v"}]}},"Status":"Enabled","Transitions":[{"Date":"2029-01-01T00:00:00.000Z","StorageClass":"GLACIER"}]}`
		xmlRule  = `<Rule><ID>a</ID><Filter><And><Prefix>p/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter><Status>Enabled</Status><Transition><Date>2029-01-01T00:00:00.000Z</Date><StorageClass>GLACIER</StorageClass></Transition><Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration></Rule>`
		xmlWhole = `<?xml version="1.0" encoding="UTF-8"?>` + "\n" + `<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">` + xmlRule + "</LifecycleConfiguration>"
		varies   = `"TransitionDefaultMinimumObjectSize": "varies_by_storage_class"`
	)
	want, err := LifecycleRules([]byte(xmlWhole), "")
	if err != nil {
		t.Fatal(err)
	}
	printed := "{\n    " + varies + ",\n    \"Rules\": [" + jsonRule + "]\n}\n"
	for name, c := range map[string]struct {
		doc    string
		varies bool
	}{
		"get-bucket-lifecycle-configuration": {printed, true},
		"saved by Windows":                   {"\xef\xbb\xbf" + strings.ReplaceAll(printed, "\n", "\r\n"), true},
		"saved by PowerShell":                {wide(printed), true},
		"--cli-input-json":                   {`{"Bucket":"b","LifecycleConfiguration":{"Rules":[` + jsonRule + `]},` + varies + `,"ChecksumAlgorithm":"CRC32"}`, true},
		"the configuration alone":            {`{"LifecycleConfiguration":{"Rules":[` + jsonRule + `]}}`, false},
		"boto3":                              {`{"ResponseMetadata":{"HTTPStatusCode":200},"Rules":[` + strings.ReplaceAll(jsonRule, "T00:00:00+00:00", " 00:00:00+00:00") + `]}`, false},
		"XML as JSON":                        {`{"LifecycleConfiguration":{"Rule":` + strings.NewReplacer("Transitions", "Transition", "Tags", "Tag").Replace(jsonRule) + `}}`, false},
		"a list of rules":                    {"[" + jsonRule + "]", false},
		"a rule":                             {jsonRule, false},
		"rules in XML":                       {xmlRule, false},
		"XML of PowerShell":                  {wide(strings.Replace(xmlWhole, "UTF-8", "UTF-16", 1)), false},
	} {
		got, err := LifecycleRules([]byte(c.doc), "")
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got.VariesByStorageClass != c.varies {
			t.Errorf("%s: varies %v", name, got.VariesByStorageClass)
		}
		if got.VariesByStorageClass = false; !proto.Equal(got, want) {
			t.Errorf("%s: %v\nis not\n%v", name, got, want)
		}
	}
	if got, err := LifecycleRules([]byte(printed), "all_storage_classes_128K"); err != nil || got.VariesByStorageClass {
		t.Errorf("what is said beside the file does not win: %v %v", got, err)
	}
}

// wide returns text in UTF-16 with a byte order mark.
func wide(text string) string {
	out := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text)) {
		out = append(out, byte(u), byte(u>>8))
	}
	return string(out)
}

func TestErrorsInJSONRulesNameOnlyPositionsOfTheFile(t *testing.T) {
	for doc, want := range map[string]string{
		`{"Rules": [{"Status": "On"}]}`: `Status is "On"`,
		"\n\n[{\"Status\":\n On}]":      "line 4: ",
	} {
		if _, err := LifecycleRules([]byte(doc), ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "at byte") {
			t.Errorf("%q: got %v, want %q and no byte offset", doc, err, want)
		}
	}
}
