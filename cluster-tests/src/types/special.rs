//! Test values for JSON, vector and spatial columns, and for columns that the server fills in itself.

use super::{TypeColumn, TypeFamily, plain};
use crate::servers::Flavour;

const JSON: &[TypeColumn] = &[
    plain(
        "JSON",
        &[
            "'{\"a\": [1, null], \"bc\": \"ä\\\\n\"}'",
            "'\"x\"'",
            "'null'",
            "'18446744073709551615'",
            "'[true, false, -1, 0.5, {}]'",
        ],
    ),
    plain(
        "JSON",
        &[
            "'{\"a\": [1, null]}'",
            "'{ \"b\" : \"ä\\\\n\" , \"a\":1e2 }'",
            "'\"x\"'",
            "'null'",
            "CONCAT('[', REPEAT('1,', 40000), '1]')",
        ],
    )
    .only(Flavour::MariaDb),
    plain(
        "JSON",
        &[
            "'{ \"b\" : \"ä\\\\n\" , \"a\":1e2 }'",
            "JSON_OBJECT('long', REPEAT('x', 70000), 'é', JSON_ARRAY(1e300, -9223372036854775808))",
            "CONCAT('[', REPEAT('1,', 40000), '1]')",
        ],
    )
    .only(Flavour::MySql),
];

const VECTORS: &[TypeColumn] = &[
    plain("VECTOR(3)", &["STRING_TO_VECTOR('[1, -2.5, 3e38]')", "STRING_TO_VECTOR('[0, 0, 1e-37]')"])
        .only(Flavour::MySql),
    plain(
        "VECTOR",
        &["STRING_TO_VECTOR('[1]')", "STRING_TO_VECTOR(CONCAT('[', REPEAT('0.1,', 2047), '7]'))"],
    )
    .only(Flavour::MySql),
    plain("VECTOR(3)", &["VEC_FromText('[1, -2.5, 3e38]')", "VEC_FromText('[0, 0, 1e-37]')"])
        .only(Flavour::MariaDb11),
    plain(
        "VECTOR(2048)",
        &[
            "VEC_FromText(CONCAT('[', REPEAT('0.1,', 2047), '7]'))",
            "VEC_FromText(CONCAT('[', REPEAT('-3e-9,', 2047), '0]'))",
        ],
    )
    .only(Flavour::MariaDb11),
];

const GEOMETRIES: &[TypeColumn] = &[
    plain("GEOMETRY", &["ST_GeomFromText('LINESTRING(0 0,1 1)', 4326)", "POINT(0, 0)"]),
    plain("POINT", &["POINT(1.5, -2)", "ST_GeomFromText('POINT(79.9 89.9)', 4326)"]),
    plain(
        "LINESTRING",
        &["ST_GeomFromText('LINESTRING(0 0,1 1,2 5)')", "ST_GeomFromText('LINESTRING(1 1,0 0)')"],
    ),
    plain(
        "POLYGON",
        &[
            "ST_GeomFromText('POLYGON((0 0,9 0,9 9,0 0),(1 1,2 1,2 2,1 1))')",
            "ST_GeomFromText('POLYGON((0 0,1 0,1 1,0 0))')",
        ],
    ),
    plain(
        "GEOMETRYCOLLECTION",
        &[
            "ST_GeomFromText('GEOMETRYCOLLECTION(POINT(1 1),LINESTRING(0 0,1 1))')",
            "ST_GeomFromText('GEOMETRYCOLLECTION EMPTY')",
        ],
    ),
];

const GENERATED: &[TypeColumn] = &[
    plain("INT AS (id * 2) VIRTUAL", &["DEFAULT", "DEFAULT"]),
    plain("INT AS (id * 3) STORED UNIQUE", &["DEFAULT", "DEFAULT"]),
    plain("VARCHAR(40) AS (CONCAT('row ', id, ' of ', n)) STORED", &["DEFAULT", "DEFAULT"]),
    plain("VARCHAR(40) AS (CONCAT('row ', id, ' of ', n)) VIRTUAL UNIQUE", &["DEFAULT", "DEFAULT"]),
];

const DEFAULTS: &[TypeColumn] = &[
    plain("INT NOT NULL DEFAULT 7 INVISIBLE", &["1", "DEFAULT"]),
    plain("VARCHAR(60) DEFAULT (CONCAT('made ', UUID()))", &["DEFAULT", "'given'"]),
    plain(
        "TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)",
        &["DEFAULT", "'2001-01-01 00:00:00'"],
    ),
    plain(
        "DATETIME DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP",
        &["DEFAULT", "'2001-01-01 00:00:00'"],
    ),
    plain("INT CHECK (v > 0)", &["1", "2"]),
];

pub(super) const FAMILIES: &[TypeFamily] = &[
    TypeFamily {
        types: "JSON",
        in_line: "A string that contains the document.",
        as_key: "No",
        note: "MariaDB keeps the text as it was written. MySQL normalizes it.",
        columns: JSON,
    },
    TypeFamily {
        types: "VECTOR",
        in_line: "A list of numbers.",
        as_key: "No",
        note: "Values are exact to the bit.",
        columns: VECTORS,
    },
    TypeFamily {
        types: "GEOMETRY and its subtypes",
        in_line: "`{\"wkb\":base64,\"srid\":4326}`. A POINT column also has `x` and `y`.",
        as_key: "No",
        note: "The SRID is preserved.",
        columns: GEOMETRIES,
    },
    TypeFamily {
        types: "Generated columns, VIRTUAL and STORED",
        in_line: "As for the column's type. The column is missing if the server does not log it.",
        as_key: "Unique keys only",
        note: "If a row is applied as SQL, the target computes the value.",
        columns: GENERATED,
    },
    TypeFamily {
        types: "Invisible columns, and columns with DEFAULT, ON UPDATE or CHECK",
        in_line: "As for the column's type.",
        as_key: "As for the column's type",
        note: "The target gets the source's values, and never computes them again.",
        columns: DEFAULTS,
    },
];
