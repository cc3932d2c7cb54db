package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
)

type object = map[string]any

func post(proxy, route string, request object) (answer object, err error) {
	body := bytes.NewReader(must(json.Marshal(request)))
	response, err := http.Post("http://"+proxy+"/verified/v1/"+route, "application/json", body)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if err = json.NewDecoder(response.Body).Decode(&answer); err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %v", route, answer["detail"])
	}
	return answer, err
}

// write lets the proxy seal a value, and puts or appends it. It returns the outcome.
func write(proxy string, at place, value hexBytes, readers []string) (object, error) {
	name := at.Kind + "_hex"
	sealed, err := post(proxy, "seal", object{name: at.Name, "value_hex": value, "readers": readers})
	if err != nil {
		return nil, err
	}
	change := object{"op": "put", name: at.Name, "value_hex": sealed["stored_hex"]}
	if at.Kind == "topic" {
		change = object{"op": "append", name: at.Name, "entry_hex": sealed["stored_hex"]}
	}
	signed, err := post(proxy, "sign", object{"operations": []object{change}})
	if err != nil {
		return nil, err
	}
	return post(proxy, "submit", object{"signed": signed["signed"]})
}
