apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: accesslists.SIDE.example.com }
spec:
  group: SIDE.example.com
  scope: Namespaced
  names: { kind: AccessList, plural: accesslists }
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                mode: { type: string, enum: [allow, deny], default: deny }
---
apiVersion: SIDE.example.com/v1
kind: AccessList
metadata: { name: values }
spec:
  words: [y, Y, yes, Yes, YES, yEs, n, N, no, NO, on, On, ON, off, OFF, true, True, TRUE, tRUE, "no", "on", ~, null, Null, NULL, nULL, =, <<]
  integers: [0, -0, 00, 0755, -0755, +0755, 0o755, 0O17, 089, 0x1F, 0X1f, -0x1f, 0b101, -0b101, 0b2, 1_000, 1__0_, _1, +12, 0x, 0_7]
  large: [9007199254740993, 9223372036854775807, -9223372036854775808, 123456789012345678901234567890]
  floats: [1.0, 1.10, 1., .5, -.5, +.5, 1e3, 1E-3, 1.5e+3, 1_0.5, .5_0, ._5, 0755.5, 1e, 1e999, 1.2.3, ., 12e03]
  times: [2024-01-15, 2024-1-5, 2024-01-15T10:00:00Z, 2024-01-15 10:00:00.50, 1:30, 190:20:30.15, 08:00]
  tags: [!!str 0755, !!int "0755", !!float 1, !!bool "yes", !!null "", !!binary aGk=, !!timestamp 2024-01-15, !own 12, !own { a: 1 }, ! 12]
  keys: { 0755: a, 0x10: b, no: c, 1.50: d, 2024-01-15: e, "<<": f, __proto__: g, constructor: h }
  base: &base { a: 1, b: 1, 80: base }
  other: &other { b: 2, c: 2 }
  below: { <<: *base, a: 3, 80: own }
  above: { a: 3, <<: *base }
  list: { <<: [*base, *other] }
  twice: { <<: *base, <<: *other }
  folded: >-
    one
    two

      three
  kept: |+
    line

  escapes: "\t\x41\u00e9\U0001F600\e\_ <&>"
