package exactjson

import "testing"

type mergeCase struct{ name, stored, base, changed, want, uncertain string }

func checkMerges(t *testing.T, cases []mergeCase) {
	for _, c := range cases {
		if got, uncertain := Merge("state", []byte(c.stored), []byte(c.base), []byte(c.changed)); string(got) != c.want || uncertain != c.uncertain {
			t.Errorf("%s: got %s, %q", c.name, got, uncertain)
		}
	}
}

func TestUnknownFieldsStayWithTheirElement(t *testing.T) {
	const stored, base = `[{"id":1,"n":1,"x":7}, {"id":2,"n":1,"x":8}]`, `[{"id":1,"n":1},{"id":2,"n":1}]`
	checkMerges(t, []mergeCase{
		{"edited and sorted", stored, base, `[{"id":2,"n":5},{"id":1,"n":6}]`, `[{"id":2,"n":5,"x":8},{"id":1,"n":6,"x":7}]`, ""},
		{"inserted", stored, base, `[{"id":3,"n":1},{"id":1,"n":1},{"id":2,"n":1}]`, `[{"id":3,"n":1},{"id":1,"n":1,"x":7},{"id":2,"n":1,"x":8}]`, ""},
		{"removed and edited", stored, base, `[{"id":2,"n":2}]`, `[{"id":2,"n":2,"x":8}]`, ""},
		{"replaced", stored, base, `[{"id":3,"n":1},{"id":2,"n":1}]`, `[{"id":3,"n":1},{"id":2,"n":1,"x":8}]`, ""},
		{"id is not first", `[{"n":1,"id":1,"x":1}]`, `[{"n":1,"id":1}]`, `[{"n":1,"id":2},{"n":2,"id":1}]`, `[{"n":1,"id":2},{"n":2,"id":1,"x":1}]`, ""},
		{"quantity is first", `[{"n":1,"sku":"a","x":1}]`, `[{"n":1,"sku":"a"}]`, `[{"n":2,"sku":"a"}]`, `[{"n":2,"sku":"a","x":1}]`, ""},
		{"entity replaced", `{"p":{"id":1,"refunded":true}}`, `{"p":{"id":1}}`, `{"p":{"id":2}}`, `{"p":{"id":2}}`, ""},
		{"other letter case", `{"amount":1,"x":1}`, `{"Amount":1}`, `{"Amount":2}`, `{"amount":2,"x":1}`, ""},
		{"omitted in another letter case", `{"Note":""}`, `{}`, `{"note":"a"}`, `{"note":"a"}`, ""},
		{"entry deleted", `{"a":{"x":1},"b":{"x":2}}`, `{"a":{},"b":{}}`, `{"b":{}}`, `{"b":{"x":2}}`, ""},
	})
}

func TestAnUnknownFieldNeverBlocksAListOrMovesToAnotherElement(t *testing.T) {
	const stored, base = `[{"k":"a","n":1,"x":7},{"k":"b","n":2,"x":8}]`, `[{"k":"a","n":1},{"k":"b","n":2}]`
	checkMerges(t, []mergeCase{
		{"capped", stored, base, `[{"k":"b","n":2},{"k":"a","n":3}]`, `[{"k":"b","n":2,"x":8},{"k":"a","n":3}]`, ""},
		{"capped, newest first", stored, base, `[{"k":"b","n":3},{"k":"a","n":1}]`, `[{"k":"b","n":3},{"k":"a","n":1,"x":7}]`, ""},
		{"sorted", stored, base, `[{"k":"b","n":2},{"k":"a","n":1}]`, `[{"k":"b","n":2,"x":8},{"k":"a","n":1,"x":7}]`, ""},
		{"edited", stored, base, `[{"k":"a","n":5},{"k":"b","n":2}]`, `[{"k":"a","n":5,"x":7},{"k":"b","n":2,"x":8}]`, ""},
		{"replaced", stored, base, `[{"k":"a","n":1},{"k":"c","n":2}]`, `[{"k":"a","n":1,"x":7},{"k":"c","n":2}]`, "state[1]"},
		{"queue with twins", `[{"a":1,"x":7},{"a":2},{"a":1,"x":8}]`, `[{"a":1},{"a":2},{"a":1}]`, `[{"a":2},{"a":1}]`, `[{"a":2},{"a":1,"x":8}]`, ""},
		{"one of two twins removed", `[{"a":1,"x":7},{"a":1,"x":8}]`, `[{"a":1},{"a":1}]`, `[{"a":1}]`, `[{"a":1}]`, "state[0]"},
		{"replaced without unknown fields", `[ {"a": 1, "b": null, "c": ""} ]`, `[{"a":1}]`, `[{"a":2}]`, `[{"a":2}]`, ""},
	})
}

func TestUntouchedValuesKeepTheirForm(t *testing.T) {
	checkMerges(t, []mergeCase{
		{"digits", `{"a":0.10000000000000000001}`, `{"a":0.1}`, `{"a":0.1,"b":1}`, `{"a":0.10000000000000000001,"b":1}`, ""},
		{"decimals", `{"a":"1.50","b":[1.50],"n":1}`, `{"a":1.5,"b":["1.5"],"n":1}`, `{"a":1.5,"b":["1.5"],"n":2}`, `{"a":"1.50","b":[1.50],"n":2}`, ""},
		{"order of a Go map", `{"b":1,"a":1}`, `{"a":1,"b":1}`, `{"a":2,"b":1}`, `{"b":1,"a":2}`, ""},
		{"reordered", `{"b": 1, "a": 1}`, `{"b":1,"a":1}`, `{"a":1,"b":1}`, `{"a":1,"b":1}`, ""},
		{"missing map", `{"n":1}`, `{"m":{},"n":1}`, `{"m":{},"n":2}`, `{"n":2}`, ""},
	})
}
