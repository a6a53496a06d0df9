package kmsapi

import (
	"strconv"

	"cairn/s3api/kms"
)

func rotation() []action {
	return []action{
		{"EnableKeyRotation", enableRotation},
		{"DisableKeyRotation", disableRotation},
		{"GetKeyRotationStatus", rotationStatus},
		{"ListKeyRotations", listRotations},
		{"RotateKeyOnDemand", rotateNow},
	}
}

func enableRotation(r *request) (any, error) {
	var in struct {
		KeyId                string
		RotationPeriodInDays *int
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	days := kms.RotationDaysNormal
	if in.RotationPeriodInDays != nil {
		if days = *in.RotationPeriodInDays; days == 0 {
			return nil, invalid("RotationPeriodInDays is out of its range")
		}
	}
	return nil, r.keys.SetRotation(r.Context, k.ID, days)
}

func disableRotation(r *request) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetRotation(r.Context, k.ID, 0)
}

func rotationStatus(r *request) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	out := struct {
		KeyId                string
		KeyRotationEnabled   bool
		RotationPeriodInDays int    `json:",omitempty"`
		NextRotationDate     *stamp `json:",omitempty"`
	}{k.ARN, k.RotateDays > 0, k.RotateDays, atOrNone(k.NextRotation())}
	return out, nil
}

type rotationEntry struct {
	KeyId        string
	RotationDate stamp
	RotationType string
}

func listRotations(r *request) (any, error) {
	var in struct {
		page
		KeyId string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	max, err := in.max(1000)
	if err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	after := 1 // the first version of a key is not a rotation
	if in.Marker != "" {
		if after, err = strconv.Atoi(in.Marker); err != nil {
			return nil, invalid("Marker is not from an earlier response")
		}
	}
	out := struct {
		Rotations  []rotationEntry
		Truncated  bool
		NextMarker string `json:",omitempty"`
	}{Rotations: []rotationEntry{}}
	for _, v := range k.Versions {
		if int(v.Number) <= after {
			continue
		}
		if len(out.Rotations) == max {
			out.Truncated, out.NextMarker = true, strconv.Itoa(after)
			break
		}
		how := "AUTOMATIC"
		if v.OnDemand {
			how = "ON_DEMAND"
		}
		out.Rotations, after = append(out.Rotations, rotationEntry{k.ARN, at(v.Made), how}), int(v.Number)
	}
	return out, nil
}

func rotateNow(r *request) (any, error) {
	var in onlyKey
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err == nil {
		_, err = r.keys.Rotate(r.Context, k.ID)
	}
	if err != nil {
		return nil, err
	}
	return onlyKey{k.ARN}, nil
}
