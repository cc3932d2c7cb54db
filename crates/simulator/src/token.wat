(; A token for tests. A request, as a call or as a message, is an order, an amount of one byte, an account, and
   a note. An account is a client's first key, or a contract's name. The supply has the account of zeros.

   i  issues to the sender     t  transfers to the client of a key
   p  pays a contract, and sends it `n`, the payer, the amount and the note

   The output is the version of the module. ;)
(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "message" (func $message (param i32 i32) (result i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
  (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
  (import "quorate" "client_of" (func $client_of (param i32 i32) (result i32)))
  (import "quorate" "finish" (func $finish (param i32 i32 i32)))
  (memory (export "memory") 1)
  ;; The input is at 0, with the sender at 32 and the request at 148.
  (data (i32.const 900) "poorgonewhat" "version 1")
  (data (i32.const 2000) "n")

  (func $refuse (param $why i32) (call $finish (i32.const 0) (local.get $why) (i32.const 4)))

  ;; The length of a name that zeros pad.
  (func $length (param $name i32) (result i32) (local $count i32)
    (loop (if (i32.load8_u (i32.add (local.get $name) (local.get $count)))
      (then (local.set $count (i32.add (local.get $count) (i32.const 1))) (br 1))))
    (local.get $count))

  (func $add (param $account i32) (param $amount i64)
    (i64.store (i32.const 1000) (i64.const 0))
    (drop (call $get (local.get $account) (i32.const 32) (i32.const 1000) (i32.const 8)))
    (i64.store (i32.const 1000) (local.tee $amount (i64.add (i64.load (i32.const 1000)) (local.get $amount))))
    (if (i64.lt_s (local.get $amount) (i64.const 0)) (then (call $refuse (i32.const 900))))
    (call $put (local.get $account) (i32.const 32) (i32.const 1000) (i32.const 8)))

  (func $is (param $order i32) (result i32) (i32.eq (i32.load8_u (i32.const 148)) (local.get $order)))

  (func $handle (param $end i32) (local $amount i64)
    (local.set $amount (i64.load8_u (i32.const 149)))
    (block $done
      (if (call $is (i32.const 0x69 (;i;))) (then
        (call $add (i32.const 1100) (local.get $amount))
        (call $add (i32.const 32) (local.get $amount))
        (br $done)))
      (if (call $is (i32.const 0x74 (;t;)))
        (then (if (i32.eq (call $client_of (i32.const 150) (i32.const 150)) (i32.const 4))
          (then (call $refuse (i32.const 904)))))
        (else
          (if (i32.eqz (call $is (i32.const 0x70 (;p;)))) (then (call $refuse (i32.const 908))))
          (memory.copy (i32.const 2001) (i32.const 32) (i32.const 32))
          (i64.store8 (i32.const 2033) (local.get $amount))
          (memory.copy (i32.const 2034) (i32.const 182) (i32.const 100))
          (call $send (i32.const 150) (call $length (i32.const 150))
            (i32.const 2000) (i32.sub (local.get $end) (i32.const 148)))))
      (call $add (i32.const 32) (i64.sub (i64.const 0) (local.get $amount)))
      (call $add (i32.const 150) (local.get $amount)))
    (call $finish (i32.const 1) (i32.const 920) (i32.const 1)))

  (func (export "call") (call $handle (call $input (i32.const 0) (i32.const 282))))
  (func (export "receive") (call $handle (call $message (i32.const 0) (i32.const 282)))))
