package keyservice

import "testing"

func TestRegionOfAnAddress(t *testing.T) {
	for url, want := range map[string]string{
		"https://kms.eu-west-1.amazonaws.com":                  "eu-west-1",
		"https://kms-fips.us-gov-west-1.amazonaws.com/":        "us-gov-west-1",
		"https://KMS.cn-north-1.amazonaws.com.cn":              "cn-north-1",
		"https://kms.ap-southeast-2.api.aws:443":               "ap-southeast-2",
		"https://vpce-0ab-1c.kms.us-east-2.vpce.amazonaws.com": "us-east-2",
		"https://kms.eusc-de-east-1.amazonaws.eu":              "eusc-de-east-1",
		"https://kms.example.com":                              "",
		"https://kms":                                          "",
		"http://127.0.0.1:4566":                                "",
		"https://kms.data-center.example.com":                  "",
		"https://s3.eu-west-1.amazonaws.com":                   "",
	} {
		if got := regionOf(url); got != want {
			t.Errorf("%s: %q, want %q", url, got, want)
		}
	}
}
